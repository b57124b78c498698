/* S3-FIFO (Yang et al., SOSP 2023): new keys enter a small queue with a tenth of the memory. Keys that are used twice there move to the main
 * queue, where each use delays the eviction once. */
#include "tenure_evict.h"

enum { NEW, MAIN };

/* Set until the first eviction. Until then, all new keys move to the main queue. */
static int is_filling = 1;

static void init(void) {}
static void miss(tenure_key *key) { (void)key; }
static void hit(tenure_key *key) { (void)key; }

static uint32_t shrink(const uint64_t *queue_bytes) {
    return queue_bytes[NEW] * 10 >= queue_bytes[NEW] + queue_bytes[MAIN] ? NEW : MAIN;
}

static uint32_t eviction(uint32_t queue, const tenure_key *key) {
    uint32_t hits = key->hits < 3 ? key->hits : 3;
    if (queue == MAIN) return hits ? TENURE_MOVE(MAIN, hits - 1) : TENURE_EVICT;
    if (is_filling) return TENURE_MOVE(MAIN, hits);
    return hits >= 2 ? TENURE_MOVE(MAIN, 0) : TENURE_EVICT_AND_REMEMBER;
}

static void remove(const tenure_key *key) {
    (void)key;
    is_filling = 0;
}

TENURE_QUEUE
