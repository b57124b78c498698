-- What scripts see: the global variables, and the functions of `redis`.
-- Runs once for each interpreter. Receives functions and libraries of the server, and returns functions for it.

local server = ...
local raw_pcall, raw_xpcall, error, type, rawget, select = pcall, xpcall, error, type, rawget, select
local info, compile, concat = debug.info, loadstring, table.concat

-- Runs commands. Only set while a script runs.
local host = nil
-- Functions that the library being loaded has registered. Only set while one is loaded.
local registered = nil

local CALL, CHECK, LOG = 0, 1, 2

-- Errors are tables with the field `err`, the whole text of the error reply.
local function fail(text)
    error({ err = "ERR " .. text }, 0)
end

-- Fails unless a script runs: while a library is loaded, it can only register functions.
local function needs_script(name)
    if not host then
        fail(`Script attempted to access nonexistent global variable '{name}'`)
    end
end

local function ask(name, what, ...)
    needs_script(name)
    return host(what, ...)
end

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
        REDIS_VERSION = server.version,
        REDIS_VERSION_NUM = server.version_number,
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
        elseif type(level) ~= "number" then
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
        return server.sha1hex(...)
    end

    function redis.setresp(...)
        needs_script("setresp")
        local version = ...
        if select("#", ...) ~= 1 then
            fail(`{prefix}.setresp() requires one argument.`)
        elseif version ~= 2 and version ~= 3 then
            fail("RESP version must be 2 or 3.")
        end
        server.setresp(version)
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
        reply.err = reply.err:gsub("^%-", "")
        if reply.err == "" then
            reply.err = "ERR "
        end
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
            for key, value in first do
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
            fail("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")
        end
        for _, other in registered do
            if other.name:lower() == new.name:lower() then
                fail("Function already exists in the library")
            end
        end
        table.insert(registered, new)
    end

    return redis
end

-- Returns the text of an error, which the server may have raised.
local function text_of(problem)
    return if type(problem) == "userdata" then server.text_of(problem) else problem
end

-- Like the functions of Lua, but an error of a command is its text, as in Redis.
local function caught(succeeded, ...)
    if succeeded then
        return true, ...
    end
    local problem = text_of((...))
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
        return handler(text_of(problem))
    end, ...)
end

local function loadstring(chunk, name)
    local succeeded, compiled = raw_pcall(compile, chunk, name)
    if succeeded then
        return compiled
    end
    return nil, text_of(compiled)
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
        chunk = concat(parts)
    end
    return loadstring(chunk, name)
end

-- Older names of functions, which Lua 5.1 still has.
string.gfind = string.gmatch
math.mod = math.fmod

local globals = {
    assert = assert,
    bit = server.bit,
    cjson = server.cjson,
    cmsgpack = server.cmsgpack,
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
    struct = server.struct,
    table = table,
    tonumber = tonumber,
    tostring = tostring,
    type = type,
    unpack = unpack,
    xpcall = xpcall,
    _VERSION = "Lua 5.1",
}
setmetatable(globals, {
    __index = function(_, name)
        error(`Script attempted to access nonexistent global variable '{tostring(name)}'`, 2)
    end,
})

-- Describes an uncaught error: its text, and where in the script it happened.
local function describe(problem)
    if problem == "not enough memory" then
        return problem
    end
    local found = { err = text_of(problem) }
    if type(found.err) == "table" then
        local text = rawget(found.err, "err")
        found.err = if type(text) == "string" then text else "ERR unknown error"
    else
        found.err = "ERR " .. tostring(found.err)
    end
    for level = 2, 20 do
        local source, line = info(level, "sl")
        if source == "user_script" or source == "user_function" then
            found.source, found.line = source, line
            break
        end
    end
    return found
end

return {
    globals = globals,
    -- Runs a function. Returns whether it succeeded, and its result or the description of its error.
    run = function(body, ...)
        return raw_xpcall(body, describe, ...)
    end,
    -- Runs the code of a library. Returns the functions that it has registered.
    run_library = function(body)
        registered = {}
        local succeeded, problem = raw_xpcall(body, describe)
        local functions = registered
        registered = nil
        return succeeded, if succeeded then functions else problem
    end,
    set_host = function(new)
        host = new
    end,
}
