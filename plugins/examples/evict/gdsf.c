/* GDSF (Cherkasova 1998): evicts the key with the fewest uses per byte. Priorities are relative to the highest priority of an evicted key,
 * so keys that were popular long ago are evicted eventually. */
#include "tenure_evict.h"

typedef union {
    uint64_t state;
    double priority;
} state;

static double age;

static void prioritize(tenure_key *key) {
    state state = {.priority = age + (key->uses + 1.0) / key->bytes};
    key->state = state.state;
}

static void init(void) {}
static void miss(tenure_key *key) { prioritize(key); }
static void hit(tenure_key *key) { prioritize(key); }
static double eviction(const tenure_key *key) { return (state){key->state}.priority; }
static void remove(const tenure_key *key) {
    if (key->score > age) age = key->score;
}

TENURE_SCORER
