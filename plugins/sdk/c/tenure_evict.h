/* Guest side of tenure_evict_1_0 for C and C++. The interface is described in ops/docs/use/plugins-evict.md.
 *
 * A policy defines the hooks below, which are named as in libCacheSim's plugin cache, and ends with TENURE_SCORER or TENURE_QUEUE:
 *
 *   init      once, when an instance starts
 *   miss      a new key was found
 *   hit       a key was used key->hits times since it was last judged
 *   eviction  scorer: returns the score of a key; the key with the lowest is evicted
 *             queue:  returns the verdict on a key of this queue: TENURE_EVICT, TENURE_EVICT_AND_REMEMBER, TENURE_KEEP(hits), TENURE_MOVE(queue, hits)
 *   remove    a key is evicted
 *   shrink    queue only: returns the number of the queue to evict from next
 */
#ifndef TENURE_EVICT_H
#define TENURE_EVICT_H

#include <stdint.h>

typedef struct {
    uint64_t state;       /* free for use by the policy, stored with the key; 0 for a new key */
    double score;         /* result of a scorer */
    uint32_t bytes;       /* memory that the key takes */
    uint32_t uses;        /* reads and writes since the key was created, or the policy was attached */
    uint32_t hits;        /* reads and writes since the key was last judged, at most 31 */
    uint32_t idle_millis; /* time since the last use */
    uint32_t age_millis;  /* time since the key was created, or the policy was attached */
    uint32_t ttl_millis;  /* time until the key expires; UINT32_MAX if never, or later than that */
    uint32_t verdict;     /* result of a queue policy */
    uint32_t is_new;      /* 1 if the key was not judged before */
} tenure_key;

typedef struct {
    uint64_t now_millis;
    uint64_t queue_bytes[8]; /* memory of the keys in each queue */
    uint32_t queue;          /* queue of the keys in this round; result: queue to show next */
    uint32_t count;
    tenure_key keys[64];
} tenure_round;

#define TENURE_EVICT 1u
#define TENURE_EVICT_AND_REMEMBER 2u /* if the key is created again soon, it enters queue 1 instead of queue 0 */
#define TENURE_KEEP(hits) (3u | (uint32_t)(uint8_t)(hits) << 8)
#define TENURE_MOVE(queue, hits) (4u | (uint32_t)(uint8_t)(hits) << 8 | (uint32_t)(queue) << 16)

#define TENURE_EXPORT(name) __attribute__((export_name(#name))) int32_t name

#define TENURE_ROUND \
    static tenure_round tenure; \
    static void tenure_meet(tenure_key *key) { \
        if (key->is_new) miss(key); \
        else if (key->hits) hit(key); \
    } \
    __attribute__((export_name("init"))) int32_t tenure_init(void) { \
        init(); \
        return (int32_t)&tenure; \
    }

/* Defines the exports of a policy that scores keys. */
#define TENURE_SCORER \
    TENURE_ROUND \
    TENURE_EXPORT(tenure_evict_1_0)(int32_t count) { \
        tenure_key *lowest = tenure.keys; \
        for (tenure_key *key = tenure.keys; key < tenure.keys + count; key++) { \
            tenure_meet(key); \
            key->score = eviction(key); \
            if (key->score < lowest->score) lowest = key; \
        } \
        remove(lowest); \
        return 0; \
    }

/* Defines the exports of a policy that judges keys in the order of queues. */
#define TENURE_QUEUE \
    TENURE_ROUND \
    TENURE_EXPORT(tenure_evict_1_0)(int32_t count) { \
        static uint32_t queue = UINT32_MAX; /* queue to evict from, until a key of it is evicted */ \
        if (queue != tenure.queue) queue = shrink(tenure.queue_bytes); \
        if (queue != tenure.queue && tenure.queue_bytes[queue]) { \
            tenure.queue = queue; \
            return 0; \
        } \
        for (tenure_key *key = tenure.keys; key < tenure.keys + count; key++) { \
            tenure_meet(key); \
            key->verdict = eviction(tenure.queue, key); \
            if (key->verdict == TENURE_EVICT || key->verdict == TENURE_EVICT_AND_REMEMBER) { \
                remove(key); \
                queue = UINT32_MAX; \
                break; \
            } \
        } \
        return 0; \
    }

#endif
