/* Commands of the plugin. plugin.json has their names, their numbers of arguments and their keys. */
#include "tenure.h"

/* BOARD.ADD board player points: adds points to a player, and returns the new rank. */
static int32_t add(void) {
    tenure_bytes board = tenure_arg(1), player = tenure_arg(2), points = tenure_arg(3);
    if (TENURE_CALL(TENURE_TEXT("ZINCRBY"), board, points, player)) return tenure_refuse(tenure_result());
    if (TENURE_CALL(TENURE_TEXT("ZREVRANK"), board, player)) return tenure_refuse(tenure_result());
    tenure_reply_integer(tenure_result_integer());
    return 0;
}

TENURE_COMMANDS(add)
