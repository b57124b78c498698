/* Hyperbolic caching (Blankstein, Sen, Freedman, ATC 2017): evicts the key with the fewest uses for its age and size. */
#include "tenure_evict.h"

static void init(void) {}
static void miss(tenure_key *key) { (void)key; }
static void hit(tenure_key *key) { (void)key; }
static double eviction(const tenure_key *key) {
    return (key->uses + 1.0) / (key->age_millis + 1.0) / key->bytes;
}
static void remove(const tenure_key *key) { (void)key; }

TENURE_SCORER
