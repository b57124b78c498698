-- What scripts see: the global variables, and the functions of `redis`.
-- Runs once for each interpreter. Receives the functions and libraries that are written in Rust, and returns functions for the interpreter.
-- Guarantees that no function works for much longer than it takes to read the interpreter's memory, without an interrupt. Luau has one at
-- each call and each iteration in Lua, and at each position where it tries a pattern.

local natives = ...
local raw_pcall, raw_xpcall, error, type, rawget, select, tostring = pcall, xpcall, error, type, rawget, select, tostring
local info, running, yield, collect = debug.info, coroutine.running, coroutine.yield, collectgarbage
local create, wrap, freeze = coroutine.create, coroutine.wrap, table.freeze
local find, gsub, match = string.find, string.gsub, string.match

-- Maximum number of arguments of a function in Rust. Redis accepts about 8,000.
local ARGUMENTS_MAX = 32768
-- Number of arguments of a function up to which their length isn't checked.
local FEW_ARGUMENTS = 8
-- Maximum length of more arguments together, in bytes. They may all be the same long string, which is read each time.
local ARGUMENT_BYTES_MAX = 2 ^ 27
-- Maximum product of the lengths of a text and a pattern for which any search is quick.
local QUICK_SEARCH_MAX = 2 ^ 26
-- Maximum length of the name of a function, in bytes.
local NAME_BYTES_MAX = 256
-- Maximum length of the text of an error, in bytes. The rest is dropped.
local ERROR_BYTES_MAX = 65536
local LACKS_MEMORY = "not enough memory"

-- The first element answers the requests of the running script.
local host = { false }
local CALL, CHECK, LOG, SET_PROTOCOL = 0, 1, 2, 3
-- Coroutine of the running script, which scripts never see.
local main = nil
-- Functions that the library being loaded has registered, in order and by name. Only set while one is loaded.
local registered = nil

-- Errors are tables with the field `err`, the whole text of the error reply.
local function fail(text)
    error({ err = "ERR " .. text }, 0)
end

-- Returns the innermost place of the script on the stack.
local function place()
    for level = 2, 20 do
        local source, line = info(level, "sl")
        if source == "user_script" or source == "user_function" then
            return `{source}:{line}`
        end
    end
    return "user_script:0"
end

-- Returns the text of an error that was raised in Rust, and any other error as it is. Replaces a place in this file by that of the script.
local function text_of(problem)
    if type(problem) == "string" then
        return if find(problem, "^redis:%d+: ") then place() .. match(problem, ": .*") else problem
    end
    return if type(problem) == "userdata" and problem ~= natives.cjson.null then natives.message(problem) else problem
end

-- Returns an error that was caught. Stops the script if its memory is full: it would go on with half of its work done.
local function catch(problem)
    problem = text_of(problem)
    if problem == LACKS_MEMORY then
        natives.stop_for_memory()
    end
    return problem
end

-- Returns the results of `pcall`, or raises its error again, with the position of the function at this level.
local function returned(level, succeeded, ...)
    if succeeded then
        return ...
    end
    error(catch((...)), level)
end

-- Raises an error if many arguments are too long together.
local function check_arguments(...)
    local bytes = 0
    for _, value in { ... } do
        bytes += if type(value) == "string" then #value else 0
    end
    if select("#", ...) > ARGUMENTS_MAX or bytes > ARGUMENT_BYTES_MAX then
        error("too many arguments", 3)
    end
end

-- Wraps a function in Rust, so that its errors are strings. Otherwise a script could collect them, and they use memory outside of the limit.
local function guarded(native)
    return function(...)
        if select("#", ...) > FEW_ARGUMENTS then
            check_arguments(...)
        end
        return returned(3, raw_pcall(native, ...))
    end
end

-- Wraps the functions of a library in Rust.
local function guarded_library(library)
    local new = library.new
    for name, value in library do
        if type(value) == "function" then
            library[name] = guarded(value)
        end
    end
    library.new = new and function()
        return guarded_library(guarded(new)())
    end
    return library
end

-- Fails unless a script runs: while a library is loaded, it can only register functions.
local function needs_script(name)
    if registered then
        fail(`Script attempted to access nonexistent global variable '{name}'`)
    end
end

local function ask(name, kind, ...)
    if registered or select("#", ...) > ARGUMENTS_MAX then
        needs_script(name)
        fail(`a script can pass at most {ARGUMENTS_MAX} arguments to a command`)
    end
    return host[1](kind, ...)
end

local sha1hex = guarded(natives.sha1hex)

-- `redis`, and `server` as Valkey also names it. The name appears in messages.
local function api(prefix)
    local redis = {
        LOG_DEBUG = 0,
        LOG_VERBOSE = 1,
        LOG_NOTICE = 2,
        LOG_WARNING = 3,
        REPL_NONE = 0,
        REPL_AOF = 1,
        REPL_SLAVE = 2,
        REPL_REPLICA = 2,
        REPL_ALL = 3,
        REDIS_VERSION = natives.version,
        REDIS_VERSION_NUM = natives.version_number,
    }

    function redis.call(...)
        local failed, reply = ask("call", CALL, ...)
        if failed then
            error(reply, 0)
        end
        return reply
    end

    function redis.pcall(...)
        local _, reply = ask("pcall", CALL, ...)
        return reply
    end

    function redis.acl_check_cmd(...)
        local failed, allowed = ask("acl_check_cmd", CHECK, ...)
        if failed then
            fail(`Invalid command passed to {prefix}.acl_check_cmd()`)
        end
        return allowed
    end

    function redis.log(level, ...)
        if select("#", ...) == 0 then
            fail(`{prefix}.log() requires two arguments or more.`)
        end
        level = tonumber(level)
        if not level then
            fail("First argument must be a number (log level).")
        elseif level < redis.LOG_DEBUG or level > redis.LOG_WARNING then
            fail("Invalid log level.")
        end
        ask("log", LOG, level, ...)
    end

    function redis.sha1hex(...)
        if select("#", ...) ~= 1 then
            fail("wrong number of arguments")
        end
        local text = ...
        return sha1hex(if type(text) == "string" or type(text) == "number" then text else "")
    end

    function redis.setresp(...)
        local version = ...
        if select("#", ...) ~= 1 then
            fail(`{prefix}.setresp() requires one argument.`)
        elseif version ~= 2 and version ~= 3 then
            fail("RESP version must be 2 or 3.")
        end
        ask("setresp", SET_PROTOCOL, version)
    end

    local function single(field, ...)
        local text = ...
        if select("#", ...) ~= 1 or type(text) ~= "string" then
            return { err = "ERR wrong number or type of arguments" }
        end
        return { [field] = text }
    end

    function redis.status_reply(...)
        return single("ok", ...)
    end

    function redis.error_reply(...)
        local reply = single("err", ...)
        local text = reply.err:gsub("^%-", ""):gsub("[\r\n]+$", "")
        -- A single word is no error code.
        reply.err = if text:find(" ", 1, true) then text else "ERR " .. text
        return reply
    end

    -- All effects are logged, whatever a script asks for: a write that replicas lack would be lost with the primary.
    function redis.set_repl(...)
        needs_script("set_repl")
        local flags = ...
        if select("#", ...) ~= 1 then
            fail(`{prefix}.set_repl() requires one argument.`)
        elseif type(flags) ~= "number" or flags < redis.REPL_NONE or flags > redis.REPL_ALL then
            fail("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
        end
    end

    function redis.replicate_commands()
        return true
    end

    -- There is no debugger.
    function redis.breakpoint()
        return false
    end

    function redis.debug() end

    local FLAGS = {
        ["no-writes"] = true,
        ["allow-oom"] = true,
        ["allow-stale"] = true,
        ["no-cluster"] = true,
        ["allow-cross-slot-keys"] = true,
    }

    function redis.register_function(...)
        if not registered then
            fail(`{prefix}.register_function can only be called on FUNCTION LOAD command`)
        end
        local count, first, second = select("#", ...), ...
        local new = { flags = {} }
        if count == 2 then
            new.name, new.callback = first, second
        elseif count ~= 1 then
            fail(`wrong number of arguments to {prefix}.register_function`)
        elseif type(first) ~= "table" then
            fail(`calling {prefix}.register_function with a single argument is only applicable to Lua table (representing named arguments).`)
        else
            for key, value in next, first do
                if key == "function_name" then
                    new.name = value
                elseif key == "callback" then
                    new.callback = value
                elseif key == "description" then
                    if type(value) ~= "string" then
                        fail(`description argument given to {prefix}.register_function must be a string`)
                    end
                    new.description = value
                elseif key == "flags" then
                    if type(value) ~= "table" then
                        fail(`flags argument to {prefix}.register_function must be a table representing function flags`)
                    end
                    for _, flag in ipairs(value) do
                        if not FLAGS[flag] then
                            fail("unknown flag given")
                        end
                        table.insert(new.flags, flag)
                    end
                else
                    fail(`unknown argument given to {prefix}.register_function`)
                end
            end
        end
        if new.name == nil and count == 1 then
            fail(`{prefix}.register_function must get a function name argument`)
        elseif type(new.name) ~= "string" then
            fail(
                if count == 1
                    then `function_name argument given to {prefix}.register_function must be a string`
                    else `first argument to {prefix}.register_function must be a string`
            )
        elseif new.callback == nil and count == 1 then
            fail(`{prefix}.register_function must get a callback argument`)
        elseif type(new.callback) ~= "function" then
            fail(
                if count == 1
                    then `callback argument given to {prefix}.register_function must be a function`
                    else `second argument to {prefix}.register_function must be a function`
            )
        elseif new.name == "" or new.name:find("[^%w_]") then
            fail("Function names can only contain letters, numbers, or underscores(_) and must be at least one character long")
        elseif #new.name > NAME_BYTES_MAX then
            fail(`the name of a function can have at most {NAME_BYTES_MAX} bytes`)
        elseif registered[new.name:lower()] then
            fail("Function already exists in the library")
        end
        registered[new.name:lower()] = true
        table.insert(registered, new)
    end

    return redis
end

-- Like `pcall` of Lua, but an error of a command is its text, as in Redis.
local function caught(succeeded, ...)
    if succeeded then
        return true, ...
    end
    local problem = catch((...))
    if type(problem) == "table" and type(rawget(problem, "err")) == "string" then
        problem = problem.err
    end
    return false, problem
end

local function pcall(...)
    return caught(raw_pcall(...))
end

local function xpcall(body, handler, ...)
    return raw_xpcall(body, function(problem)
        return handler(catch(problem))
    end, ...)
end

local function loadstring(chunk, name)
    local succeeded, compiled = raw_pcall(natives.compile, chunk, name or "=loadstring")
    if succeeded then
        return compiled
    end
    return nil, catch(compiled)
end

local function load(chunk, name)
    if type(chunk) == "function" then
        local parts = {}
        while true do
            local part = chunk()
            if part == nil or part == "" then
                break
            end
            table.insert(parts, part)
        end
        chunk = table.concat(parts)
    end
    return loadstring(chunk, name)
end

-- Scripts can't control the collector, because the limit of their memory depends on it.
local function collectgarbage(option)
    return if option == "count" then collect(option) else 0
end

-- Removes the functions that Lua 5.1 doesn't have. Some of them can run for minutes without an interrupt.
local function keep(library, names)
    for name in library do
        if not string.find(` {names} `, ` {name} `, 1, true) then
            library[name] = nil
        end
    end
end

keep(coroutine, "create resume running status wrap yield")
keep(string, "byte char find format gmatch gsub len lower match rep reverse sub upper")
keep(table, "concat foreach foreachi getn insert maxn remove sort")
math.mod = math.fmod

-- These take any number of arguments.
for library, names in { [math] = { "max", "min" }, [string] = { "char", "format" } } do
    for _, name in names do
        local native = library[name]
        library[name] = function(...)
            if select("#", ...) > FEW_ARGUMENTS then
                check_arguments(...)
                -- Only Luau has this option. It calls `__tostring`.
                if name == "format" and find(gsub(..., "%%%%", ""), "%*", 1, true) then
                    error("invalid option '%*' to 'format'", 2)
                end
            end
            return native(...)
        end
    end
end

local function is_less(one, other)
    return one < other
end

-- Whether Luau can sort a list in little time: it has only numbers and strings, and these aren't too many or too long together.
local function is_quick_to_sort(list)
    local bytes = 0
    for _, value in next, if type(list) == "table" then list else {} do
        local kind = type(value)
        bytes += if kind == "number" then 32 elseif kind == "string" then 32 + #value else math.huge
    end
    return bytes <= ARGUMENT_BYTES_MAX
end

-- These call a function for each element. If it is built in, too, there would be no interrupt.
for _, name in { "foreach", "foreachi", "sort" } do
    local native = table[name]
    table[name] = function(list, visit)
        if type(visit) == "function" and info(visit, "s") == "[C]" then
            return native(list, function(...)
                return visit(...)
            end)
        end
        return native(list, if visit == nil and name == "sort" and not is_quick_to_sort(list) then is_less else visit)
    end
end

local search = guarded_library(natives.search)

for _, name in { "find", "gmatch", "gsub", "match" } do
    local native = string[name]
    string[name] = function(...)
        local text, pattern, from, is_plain = ...
        if type(text) == "string" and type(pattern) == "string" and #text * #pattern > QUICK_SEARCH_MAX then
            if native == find and (is_plain or not find(pattern, "[$^*+?.([%%-]")) then
                return search.find(text, pattern, from)
            end
            search.check_pattern(text, pattern)
        end
        return native(...)
    end
end

string.gfind = string.gmatch
local checked_gsub = string.gsub

-- Lua 5.1 ignores a `%` before any other character than a digit, and Luau refuses it.
function string.gsub(text, pattern, replacement, count)
    if type(replacement) == "string" and find(replacement, "%%[^%d%%]") then
        replacement = gsub(replacement, "%%(.)", function(escaped)
            return not find(escaped, "[%d%%]") and escaped
        end)
    end
    return checked_gsub(text, pattern, replacement, count)
end

-- Coroutines catch errors, too.
for name, begin in { create = create, wrap = wrap } do
    coroutine[name] = function(body)
        return begin(function(...)
            return returned(0, raw_pcall(body, ...))
        end)
    end
end

function coroutine.running()
    return if running() ~= main then running() else nil
end

-- The interpreter would take a yield of the script's own coroutine for a pause.
function coroutine.yield(...)
    if running() == main then
        error("attempt to yield across metamethod/C-call boundary", 0)
    end
    return yield(...)
end

local globals = {
    assert = assert,
    bit = guarded_library(natives.bit),
    cjson = guarded_library(natives.cjson),
    cmsgpack = guarded_library(natives.cmsgpack),
    collectgarbage = collectgarbage,
    coroutine = coroutine,
    error = error,
    gcinfo = gcinfo,
    getmetatable = getmetatable,
    ipairs = ipairs,
    load = load,
    loadstring = loadstring,
    math = math,
    next = next,
    os = { clock = os.clock },
    pairs = pairs,
    pcall = pcall,
    rawequal = rawequal,
    rawget = rawget,
    rawset = rawset,
    redis = api("redis"),
    select = select,
    server = api("server"),
    setmetatable = setmetatable,
    string = string,
    struct = guarded_library(natives.struct),
    table = table,
    tonumber = tonumber,
    tostring = tostring,
    type = type,
    unpack = unpack,
    xpcall = xpcall,
    _VERSION = "Lua 5.1",
}
setmetatable(globals, freeze({
    __index = function(_, name)
        error(`Script attempted to access nonexistent global variable '{tostring(name)}'`, 2)
    end,
}))

-- Describes an uncaught error: its text, and its place in the script.
local function describe(problem)
    problem = text_of(problem)
    if problem == LACKS_MEMORY then
        return problem
    end
    local text = if type(problem) == "table" then rawget(problem, "err") else "ERR " .. tostring(problem)
    text = if type(text) == "string" then text:sub(1, ERROR_BYTES_MAX) else "ERR unknown error"
    -- Applications compare this text, which Redis begins with a capital letter.
    return { err = gsub(text, "attempt to modify a readonly", "Attempt to modify a readonly"), place = place() }
end

return {
    globals = globals,
    host = host,
    -- Runs a function. Returns whether it succeeded, and its result or the description of its error.
    run = function(body, ...)
        main, registered = running(), nil
        local succeeded, result = raw_xpcall(body, describe, ...)
        main = nil
        return succeeded, result
    end,
    -- Runs the code of a library. Returns whether it succeeded, and the registered functions or the description of its error.
    run_library = function(body)
        main, registered = nil, {}
        local succeeded, problem = raw_xpcall(body, describe)
        local functions = registered
        registered = nil
        return succeeded, if succeeded then functions else problem
    end,
}
