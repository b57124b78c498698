/* HELLO.VISIT key: appends a star to the string at the key, and replies with its length. */
#include "tenure.h"

TENURE_MANIFEST("hello.json");

TENURE_COMMAND run(int32_t command) {
    (void)command; /* index of the command in the manifest, from 0 */
    char key[256], answer[32];
    int32_t key_len = tenure_arg_len(1);
    if (key_len > (int32_t)sizeof key) {
        tenure_fail("ERR the key is too long", 23);
        return 1;
    }
    tenure_arg_read(1, key, sizeof key);
    /* Native commands run on the keys that the manifest declares. */
    tenure_bytes append[] = {{"APPEND", 6}, {key, (size_t)key_len}, {"*", 1}};
    if (tenure_call(append, 3)) {
        tenure_fail("WRONGTYPE the key holds no string", 33);
        return 1;
    }
    /* The reply of APPEND, as RESP: a colon, the number, and the end of the line. */
    int64_t number = 0;
    int32_t len = tenure_result_read(0, answer, sizeof answer);
    for (int32_t at = 1; at < len && answer[at] >= '0' && answer[at] <= '9'; at++) number = number * 10 + answer[at] - '0';
    tenure_reply_integer(number);
    return 0;
}
