-- What scripts see: the global variables, and the functions of `redis`.
-- Runs once for each interpreter. Receives the functions and libraries that are written in Rust, and `standard.luau`. Returns functions for
-- the interpreter. In this file, global variables are those of Luau. Methods of strings are those of scripts, which rules out
-- interpolated strings.

local natives, standard = ...
local info, running = debug.info, coroutine.running

-- Maximum number of arguments of a function in Rust: the results of any built-in function, after as many values as a call can name.
-- Programs try how much `unpack` returns, and pass that on.
local ARGUMENTS_MAX = natives.RESULTS_MAX + 256
-- Number of arguments of a function up to which their length isn't checked.
local FEW_ARGUMENTS = 8
-- Maximum length of more arguments together, in bytes. They may all be the same long string, which is read each time.
local ARGUMENT_BYTES_MAX = 2 ^ 27
-- Maximum length of the name of a function, in bytes.
local NAME_BYTES_MAX = 256
-- Maximum length of the text of an error, in bytes. The rest is dropped.
local ERROR_BYTES_MAX = 65536
local LACKS_MEMORY = "not enough memory"
-- Starts of Luau's errors, and their words in Redis.
local WORDS = {
    { "^invalid argument #", "bad argument #" },
    { "^missing argument (#%d+ to '%w+' %(%w+ expected)", "bad argument %1, got no value" },
    { "^attempt to compare (%a+) <=? %1$", "attempt to compare two %1 values" },
    { "^attempt to compare (%a+) <=? ", "attempt to compare %1 with " },
    { "^invalid ('for' [%a ]+) %(.*", "%1 must be a number" },
    { "^attempt to modify a readonly", "Attempt to modify a readonly" },
}
-- Maximum length of such an error, in bytes.
local WORDS_BYTES_MAX = 256

-- The first element answers the requests of the running script.
local host = { false }
local CALL, CHECK, LOG, SET_PROTOCOL = 0, 1, 2, 3
-- Coroutine of the running script, which scripts never see.
local main = nil
-- Functions that the library being loaded has registered, in order and by name. Only set while one is loaded.
local registered = nil

-- Errors are tables with the field `err`, the whole text of the error reply.
local function fail(message)
    error({ err = "ERR " .. message }, 0)
end

-- Returns the innermost place on the stack that is in the code of a script, such as `user_script:3`. Looks no further than a protected call
-- if so told: in Lua 5.1, the error of a built-in function has no place if `pcall` has called it.
local function place(stops_at_pcall)
    for level = 1, 20 do
        local source, line, running_function = info(level, "slf")
        if not source or (stops_at_pcall and running_function == xpcall) then
            break
        elseif source ~= "[C]" and source ~= "tenure_redis" and source ~= "tenure_standard" then
            return source .. ":" .. line
        end
    end
    return nil
end

-- Returns the text of an error that was raised in Rust, and any other error as it is.
local function text_of(problem)
    return if type(problem) == "userdata" and problem ~= natives.cjson.null then natives.message(problem) else problem
end

-- Returns an error as Redis would have raised it: with its words, and with a place in the script instead of one in our code.
-- Must be called by the handler of the error, with the function that has raised it.
local function reworded(problem, raiser)
    problem = text_of(problem)
    if type(problem) ~= "string" then
        return problem
    end
    if raiser ~= error and raiser ~= assert and #problem <= WORDS_BYTES_MAX then
        local start = string.match(problem, "^[^:]*:%d+: ") or ""
        for _, words in WORDS do
            problem = start .. string.gsub(string.sub(problem, #start + 1), words[1], words[2])
        end
    end
    local _, length = string.find(problem, "^tenure_%l+:%d+: ")
    if not length then
        return problem
    end
    local caller = place(true)
    return (if caller then caller .. ": " else "") .. string.sub(problem, length + 1)
end

local function handle(problem)
    return reworded(problem, info(2, "f"))
end

-- Returns an error that was caught. Stops the script if its memory is full: it would go on with half of its work done.
local function catch(problem)
    problem = text_of(problem)
    if problem == LACKS_MEMORY then
        natives.stop_for_memory()
    end
    return problem
end

-- Returns the results of a protected call, or raises its error again, with the position of the function at this level.
local function returned(level, succeeded, ...)
    if succeeded then
        return ...
    end
    error(catch((...)), level)
end

-- Raises an error if many arguments are too long together.
local function check_arguments(...)
    if select("#", ...) <= FEW_ARGUMENTS then
        return
    end
    local bytes = 0
    for _, value in { ... } do
        bytes += if type(value) == "string" then #value else 0
    end
    if select("#", ...) > ARGUMENTS_MAX or bytes > ARGUMENT_BYTES_MAX then
        error("too many arguments")
    end
end

-- Wraps a function in Rust, so that its errors are strings. Otherwise a script could collect them, and they use memory outside of the limit.
local function guarded(native)
    return function(...)
        if select("#", ...) > FEW_ARGUMENTS then
            check_arguments(...)
        end
        return returned(1, pcall(native, ...))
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
        fail("Script attempted to access nonexistent global variable '" .. name .. "'")
    end
end

-- Fails unless the host may be asked with this many arguments.
local function admit(name, count)
    if registered or count > ARGUMENTS_MAX then
        needs_script(name)
        fail("a script can pass at most " .. ARGUMENTS_MAX .. " arguments to a command")
    end
end

local function ask(name, kind, ...)
    admit(name, (select("#", ...)))
    return host[1](kind, ...)
end

local globals, helpers, generator = standard(guarded_library(natives.search), check_arguments, natives.cjson.null, natives.RESULTS_MAX)
local text, sha1hex = helpers.text, guarded(natives.sha1hex)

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

    -- Without `ask`, which would be one more call for each command.
    function redis.call(...)
        admit("call", (select("#", ...)))
        local failed, reply = host[1](CALL, ...)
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
            fail("Invalid command passed to " .. prefix .. ".acl_check_cmd()")
        end
        return allowed
    end

    function redis.log(level, ...)
        if select("#", ...) == 0 then
            fail(prefix .. ".log() requires two arguments or more.")
        end
        level = tonumber(level)
        if not level then
            fail("First argument must be a number (log level).")
        elseif level < redis.LOG_DEBUG or level > redis.LOG_WARNING then
            fail("Invalid log level.")
        end
        -- A library may log while it is loaded, but has no host then.
        if not registered then
            ask("log", LOG, level, ...)
        end
    end

    function redis.sha1hex(...)
        if select("#", ...) ~= 1 then
            fail("wrong number of arguments")
        end
        local value = text((...))
        return sha1hex(if type(value) == "string" then value else "")
    end

    function redis.setresp(...)
        local version = ...
        if select("#", ...) ~= 1 then
            fail(prefix .. ".setresp() requires one argument.")
        elseif version ~= 2 and version ~= 3 then
            fail("RESP version must be 2 or 3.")
        end
        ask("setresp", SET_PROTOCOL, version)
    end

    local function single(field, ...)
        local value = ...
        if select("#", ...) ~= 1 or type(value) ~= "string" then
            return { err = "ERR wrong number or type of arguments" }
        end
        return { [field] = value }
    end

    function redis.status_reply(...)
        return single("ok", ...)
    end

    function redis.error_reply(...)
        local reply = single("err", ...)
        local line = reply.err:gsub("^%-", ""):gsub("[\r\n]+$", "")
        -- A single word is no error code.
        reply.err = if line:find(" ", 1, true) then line else "ERR " .. line
        return reply
    end

    -- All effects are logged, whatever a script asks for: a write that replicas lack would be lost with the primary.
    function redis.set_repl(...)
        needs_script("set_repl")
        local flags = ...
        if select("#", ...) ~= 1 then
            fail(prefix .. ".set_repl() requires one argument.")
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
            fail(prefix .. ".register_function can only be called on FUNCTION LOAD command")
        end
        local count, first, second = select("#", ...), ...
        local new = { flags = {} }
        if count == 2 then
            new.name, new.callback = first, second
        elseif count ~= 1 then
            fail("wrong number of arguments to " .. prefix .. ".register_function")
        elseif type(first) ~= "table" then
            fail("calling " .. prefix .. ".register_function with a single argument is only applicable to Lua table (representing named arguments).")
        else
            for key, value in next, first do
                if key == "function_name" then
                    new.name = value
                elseif key == "callback" then
                    new.callback = value
                elseif key == "description" then
                    if type(value) ~= "string" then
                        fail("description argument given to " .. prefix .. ".register_function must be a string")
                    end
                    new.description = value
                elseif key == "flags" then
                    if type(value) ~= "table" then
                        fail("flags argument to " .. prefix .. ".register_function must be a table representing function flags")
                    end
                    for _, flag in ipairs(value) do
                        if not FLAGS[flag] then
                            fail("unknown flag given")
                        end
                        table.insert(new.flags, flag)
                    end
                else
                    fail("unknown argument given to " .. prefix .. ".register_function")
                end
            end
        end
        if new.name == nil and count == 1 then
            fail(prefix .. ".register_function must get a function name argument")
        elseif type(new.name) ~= "string" then
            fail(
                if count == 1
                    then "function_name argument given to " .. prefix .. ".register_function must be a string"
                    else "first argument to " .. prefix .. ".register_function must be a string"
            )
        elseif new.callback == nil and count == 1 then
            fail(prefix .. ".register_function must get a callback argument")
        elseif type(new.callback) ~= "function" then
            fail(
                if count == 1
                    then "callback argument given to " .. prefix .. ".register_function must be a function"
                    else "second argument to " .. prefix .. ".register_function must be a function"
            )
        elseif new.name == "" or new.name:find("[^%w_]") then
            fail("Function names can only contain letters, numbers, or underscores(_) and must be at least one character long")
        elseif #new.name > NAME_BYTES_MAX then
            fail("the name of a function can have at most " .. NAME_BYTES_MAX .. " bytes")
        elseif registered[new.name:lower()] then
            fail("Function already exists in the library")
        end
        registered[new.name:lower()] = true
        table.insert(registered, new)
    end

    return table.freeze(redis)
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

function globals.pcall(body, ...)
    return caught(xpcall(body, handle, ...))
end

-- Lua 5.1 passes no arguments.
function globals.xpcall(...)
    if select("#", ...) < 2 then
        error("bad argument #2 to 'xpcall' (value expected)")
    end
    local body, handler = ...
    return xpcall(body, function(problem)
        return handler(catch(reworded(problem, info(2, "f"))))
    end)
end

-- Returns the name of loaded code in errors. Unless the name begins with `=` or `@`, it is taken for the code itself.
local function source_of(name)
    name = string.match(string.sub(name, 1, 60), "^%Z*")
    local line = string.match(name, "^[^\r\n]*")
    if string.find(line, "^[=@]") then
        return line
    end
    line = string.sub(line, 1, 43)
    return string.format('=[string "%s%s"]', line, if #line < #name then "..." else "")
end

function globals.loadstring(code, name)
    code, name = text(code), text(if name == nil then code else name)
    if type(code) ~= "string" or type(name) ~= "string" then
        error("bad argument #" .. (if type(code) == "string" then 2 else 1) .. " to 'loadstring' (string expected)")
    end
    local succeeded, compiled = pcall(natives.compile, code, source_of(name))
    if succeeded then
        return compiled
    end
    return nil, catch(compiled)
end

function globals.load(read, name)
    if type(read) ~= "function" then
        error("bad argument #1 to 'load' (function expected, got " .. type(read) .. ")")
    end
    local succeeded, code = xpcall(function()
        local parts = {}
        repeat
            local part = text((read()))
            assert(part == nil or type(part) == "string", "reader function must return a string")
            table.insert(parts, part)
        until part == nil or part == ""
        return table.concat(parts)
    end, handle)
    if not succeeded then
        return nil, catch(code)
    end
    return globals.loadstring(code, if name == nil then "=(load)" else name)
end

-- Scripts can't control the collector, because the limit of their memory depends on it.
local COLLECTOR_RESULTS = { collect = 0, stop = 0, restart = 0, step = true, setpause = 200, setstepmul = 200 }

function globals.collectgarbage(option, amount)
    if amount ~= nil and not tonumber(amount) then
        error("bad argument #2 to 'collectgarbage' (number expected)")
    end
    local result = if option == "count" then collectgarbage(option) else COLLECTOR_RESULTS[if option == nil then "collect" else option]
    return result or error("bad argument #1 to 'collectgarbage' (invalid option)")
end

globals.coroutine = { resume = coroutine.resume, status = coroutine.status }

-- Coroutines catch errors, too.
for name, begin in { create = coroutine.create, wrap = coroutine.wrap } do
    globals.coroutine[name] = function(body)
        if type(body) ~= "function" then
            error("bad argument #1 to '" .. name .. "' (Lua function expected)")
        end
        return begin(function(...)
            return returned(0, xpcall(body, handle, ...))
        end)
    end
end

function globals.coroutine.running()
    return if running() ~= main then running() else nil
end

-- The interpreter would take a yield of the script's own coroutine for a pause.
function globals.coroutine.yield(...)
    if running() == main then
        error("attempt to yield across metamethod/C-call boundary", 0)
    end
    return coroutine.yield(...)
end

for _, name in { "bit", "cjson", "cmsgpack", "struct" } do
    globals[name] = guarded_library(natives[name])
end
-- Usual arguments need no call of Rust: two numbers below 2^50. Luau's `bit32` treats others differently.
local function are_usual(one, other)
    return type(one) == "number" and type(other) == "number" and one * one + other * other < 2 ^ 100
end

-- Adding this rounds such a number, and leaves its lowest 32 bits as they are.
local ROUND = 2 ^ 52 + 2 ^ 51

local function signed(word)
    return if word < 2 ^ 31 then word else word - 2 ^ 32
end

local bit, general = globals.bit, table.clone(globals.bit)

function bit.band(...)
    local one, other = ...
    if select("#", ...) == 2 and are_usual(one, other) then
        return signed(bit32.band(one + ROUND, other + ROUND))
    end
    return general.band(...)
end

function bit.bor(...)
    local one, other = ...
    if select("#", ...) == 2 and are_usual(one, other) then
        return signed(bit32.bor(one + ROUND, other + ROUND))
    end
    return general.bor(...)
end

function bit.bxor(...)
    local one, other = ...
    if select("#", ...) == 2 and are_usual(one, other) then
        return signed(bit32.bxor(one + ROUND, other + ROUND))
    end
    return general.bxor(...)
end

function bit.lshift(...)
    local one, other = ...
    if select("#", ...) == 2 and are_usual(one, other) then
        return signed(bit32.lshift(one + ROUND, (other + ROUND) % 32))
    end
    return general.lshift(...)
end

function bit.rshift(...)
    local one, other = ...
    if select("#", ...) == 2 and are_usual(one, other) then
        return signed(bit32.rshift(one + ROUND, (other + ROUND) % 32))
    end
    return general.rshift(...)
end

globals.os = { clock = os.clock }
for _, library in globals do
    if type(library) == "table" then
        table.freeze(library)
    end
end
globals.redis, globals.server = api("redis"), api("server")
globals._G, globals._VERSION = globals, "Lua 5.1"

getmetatable("").__index = globals.string
table.freeze(getmetatable(""))

setmetatable(globals, table.freeze({
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'")
    end,
}))

-- Describes an uncaught error: its text, and its place in the script.
local function describe(problem)
    problem = reworded(problem, info(2, "f"))
    if problem == LACKS_MEMORY then
        return problem
    end
    local message = if type(problem) == "table" then rawget(problem, "err") else "ERR " .. globals.tostring(problem)
    message = if type(message) == "string" then string.sub(message, 1, ERROR_BYTES_MAX) else "ERR unknown error"
    return { err = message, place = place(false) or "user_script:0" }
end

return {
    globals = table.freeze(globals),
    helpers = helpers,
    host = host,
    -- Runs a function. Returns whether it succeeded, and its result or the description of its error.
    run = function(body, ...)
        main, registered = running(), nil
        generator.is_seeded = false
        local succeeded, result = xpcall(body, describe, ...)
        main = nil
        return succeeded, result
    end,
    -- Runs the code of a library. Returns whether it succeeded, and the registered functions or the description of its error.
    run_library = function(body)
        main, registered = nil, {}
        generator.is_seeded = false
        local succeeded, problem = xpcall(body, describe)
        local functions = registered
        registered = nil
        return succeeded, if succeeded then functions else problem
    end,
}
