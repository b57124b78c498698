/* LRU: evicts the key that was not used for the longest time. */
#include "tenure_evict.h"

static void init(void) {}
static void miss(tenure_key *key) { (void)key; }
static void hit(tenure_key *key) { (void)key; }
static double eviction(const tenure_key *key) { return -(double)key->idle_millis; }
static void remove(const tenure_key *key) { (void)key; }

TENURE_SCORER
