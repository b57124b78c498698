/* SIEVE (Zhang et al., NSDI 2024): a hand moves through the keys by age and evicts the first one that was not used since its last visit. */
#include "tenure_evict.h"

static void init(void) {}
static void miss(tenure_key *key) { (void)key; }
static void hit(tenure_key *key) { (void)key; }
static uint32_t shrink(const uint64_t *queue_bytes) { (void)queue_bytes; return 0; }
static uint32_t eviction(uint32_t queue, const tenure_key *key) {
    (void)queue;
    return key->hits ? TENURE_KEEP(0) : TENURE_EVICT;
}
static void remove(const tenure_key *key) { (void)key; }

TENURE_QUEUE
