/* Evicts the key with the fewest uses for its age. */
#include "tenure_evict.h"

static void init(void) {}

/* miss: a key is new. hit: a key was used since the policy last examined it. */
static void miss(tenure_key *key) { (void)key; }
static void hit(tenure_key *key) { (void)key; }

/* The key with the lowest score is evicted. */
static double eviction(const tenure_key *key) { return (key->uses + 1.0) / (key->age_millis + 1.0); }
static void remove(const tenure_key *key) { (void)key; }

TENURE_SCORER("hello.json")
