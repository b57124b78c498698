/* Guest side of tenure_command_1_1 for C. use/plugins-interface.md in the book describes the functions. */
#ifndef TENURE_H
#define TENURE_H

#include <stddef.h>
#include <stdint.h>

#define TENURE_IMPORT(name) __attribute__((import_module("tenure_command_1_1"), import_name(#name)))

/* Bytes in the memory of the guest. */
typedef struct {
    const void *bytes;
    size_t len;
} tenure_bytes;

enum { TENURE_FOUND = 0, TENURE_MISSING = 1, TENURE_ERROR = 2 };
enum { TENURE_DEBUG = 0, TENURE_INFO = 1, TENURE_WARN = 2, TENURE_ERR = 3 };

TENURE_IMPORT(arg_count) int32_t tenure_arg_count(void);
TENURE_IMPORT(arg_len) int32_t tenure_arg_len(uint32_t index);
TENURE_IMPORT(arg_read) int32_t tenure_arg_read(uint32_t index, void *at, size_t capacity);

TENURE_IMPORT(call) int32_t tenure_call(const tenure_bytes *list, size_t list_len);
TENURE_IMPORT(get) int32_t tenure_get(const void *key, size_t key_len);
TENURE_IMPORT(set) int32_t tenure_set(const void *key, size_t key_len, const void *value, size_t value_len,
                                      int64_t expires_at_millis);
TENURE_IMPORT(result_len) int32_t tenure_result_len(void);
TENURE_IMPORT(result_read) int32_t tenure_result_read(size_t offset, void *at, size_t capacity);

TENURE_IMPORT(reply_simple) void tenure_reply_simple(const char *text, size_t text_len);
TENURE_IMPORT(reply_error) void tenure_reply_error(const char *text, size_t text_len);
TENURE_IMPORT(reply_integer) void tenure_reply_integer(int64_t number);
TENURE_IMPORT(reply_bulk) void tenure_reply_bulk(const void *bytes, size_t bytes_len);
TENURE_IMPORT(reply_null) void tenure_reply_null(void);
TENURE_IMPORT(reply_array) void tenure_reply_array(int32_t replies);
TENURE_IMPORT(reply_map) void tenure_reply_map(int32_t pairs);
TENURE_IMPORT(reply_set) void tenure_reply_set(int32_t replies);
TENURE_IMPORT(reply_double) void tenure_reply_double(double number);
TENURE_IMPORT(reply_boolean) void tenure_reply_boolean(int32_t is_true);
TENURE_IMPORT(reply_verbatim) void tenure_reply_verbatim(const char *format, size_t format_len, const char *text,
                                                         size_t text_len);

TENURE_IMPORT(fail) void tenure_fail(const char *text, size_t text_len);
TENURE_IMPORT(panic) _Noreturn void tenure_panic(const char *text, size_t text_len);
TENURE_IMPORT(now_millis) int64_t tenure_now_millis(void);
TENURE_IMPORT(random) int64_t tenure_random(void);
TENURE_IMPORT(fencing_token) int64_t tenure_fencing_token(void);
TENURE_IMPORT(protocol) int32_t tenure_protocol(void);
TENURE_IMPORT(log) void tenure_log(int32_t level, const char *text, size_t text_len);

/* Bytes of a string literal. */
#define TENURE_TEXT(literal) ((tenure_bytes){"" literal, sizeof(literal) - 1})

/* Runs a native command whose arguments are tenure_bytes. Returns 0 if it has succeeded. */
#define TENURE_CALL(...) tenure_call((tenure_bytes[]){__VA_ARGS__}, sizeof((tenure_bytes[]){__VA_ARGS__}) / sizeof(tenure_bytes))

/* Exports the functions of all commands, in the order of the manifest. Each returns 0, or another value to refuse. */
#define TENURE_COMMANDS(...) \
    __attribute__((export_name("tenure_command_1_0"))) int32_t tenure_run(int32_t command) { \
        static int32_t (*const commands[])(void) = {__VA_ARGS__}; \
        if ((size_t)command >= sizeof commands / sizeof *commands) tenure_panic("the manifest has more commands than the code", 44); \
        tenure_allocated = 0; \
        return commands[command](); \
    }

extern char __heap_base;
/* Bytes that the current call has allocated. Weak, so that all files of a plugin share it. */
__attribute__((weak)) size_t tenure_allocated;

/* Allocates memory that lasts until the end of the call. Ends the call if there is none. */
static inline void *tenure_alloc(size_t len) {
    uint64_t at = (uintptr_t)&__heap_base + tenure_allocated, aligned = ((uint64_t)len + 15) / 16 * 16;
    uint64_t pages = (at + aligned + 65535) / 65536, has = __builtin_wasm_memory_size(0);
    if (pages > has && __builtin_wasm_memory_grow(0, pages - has) == (size_t)-1) __builtin_trap();
    tenure_allocated += aligned;
    return (void *)(uintptr_t)at;
}

/* Returns an argument, or no bytes if it does not exist. The name of the command has index 0. */
static inline tenure_bytes tenure_arg(uint32_t index) {
    int32_t len = tenure_arg_len(index);
    if (len < 0) return (tenure_bytes){NULL, 0};
    void *bytes = tenure_alloc(len);
    return (tenure_bytes){bytes, tenure_arg_read(index, bytes, len)};
}

/* Returns the result of the last tenure_call, tenure_get or tenure_set. */
static inline tenure_bytes tenure_result(void) {
    size_t len = tenure_result_len();
    void *bytes = tenure_alloc(len);
    return (tenure_bytes){bytes, tenure_result_read(0, bytes, len)};
}

/* Returns the reply of the last tenure_call. Ends the call if that is no integer. */
static inline int64_t tenure_result_integer(void) {
    tenure_bytes result = tenure_result();
    const char *text = result.bytes;
    if (result.len < 4 || text[0] != ':') tenure_panic("the reply of a command is no integer", 36);
    uint64_t number = 0;
    for (size_t at = text[1] == '-' ? 2 : 1; at < result.len - 2; at++) number = number * 10 + (text[at] - '0');
    return text[1] == '-' ? -number : number;
}

/* Sets the error of the command. Returns the value with which the command refuses. */
static inline int32_t tenure_refuse(tenure_bytes error) {
    const char *text = error.bytes;
    size_t sign = error.len && text[0] == '-'; /* as in the result of tenure_call */
    tenure_fail(text + sign, error.len - sign);
    return 1;
}

#endif
