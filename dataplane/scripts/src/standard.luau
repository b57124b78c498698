-- The standard library of Lua 5.1, made of that of Luau, and the helpers that translated code calls.
-- Guarantees the results of redis-server on x86-64, also for odd arguments: `ops/tenure/tests/all/lua.rs` compares each function. Luau's own
-- functions write numbers with all digits, and read integers of 32 bits. So arguments are converted here.
-- Guarantees that no function works for much longer than it takes to read the interpreter's memory, without an interrupt. Luau has one at
-- each call and each iteration in Lua, and at each position where it tries a pattern.
-- Leaves to `redis.luau` the functions that catch errors or load code. As there, global variables are those of Luau.

local search, check_arguments, null, RESULTS_MAX = ...

-- Maximum product of the lengths of a text and a pattern for which any search is quick.
local QUICK_SEARCH_MAX = 2 ^ 26
-- Maximum length of all strings of a list for which sorting is quick, in bytes. Each element counts 32 more.
local QUICK_SORT_BYTES_MAX = 2 ^ 27
local INT_MAX = 2 ^ 31 - 1
local INVALID_ORDER = "invalid order function for sorting"

-- Returns a table with those functions of Luau's library that are the same in Lua 5.1.
local function subset(library, names)
    local chosen = {}
    for name in string.gmatch(names, "%S+") do
        chosen[name] = library[name]
    end
    return chosen
end

local lua = subset(_G, "gcinfo getmetatable ipairs next pairs rawequal rawget rawset setmetatable type")
lua.math = subset(math, "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge log10 modf pi pow rad sin sinh sqrt tan tanh")
lua.string = {}
lua.table = subset(table, "getn maxn")

---- Conversions. Each returns a value of the wrong type as it is, for Luau's function to refuse.

-- Whether Luau writes this number as Lua 5.1 does, with 14 digits. True only for integers.
local function is_short(number)
    return number % 1 == 0 and -1e14 < number and number < 1e14
end

local function text(value)
    if type(value) ~= "number" then
        return value
    end
    return if is_short(value) then tostring(value) else string.format("%.14g", value)
end

local function is_int(value)
    return type(value) == "number" and value % 1 == 0 and -INT_MAX <= value and value <= INT_MAX
end

-- Converts to 64 bits as the processor does, and then to 32 bits: by taking the nearest value, or else the lowest bits.
local function narrowed(value, takes_nearest)
    local number = tonumber(value)
    if not number then
        return value
    end
    number = if math.abs(number) < 2 ^ 63 then math.modf(number) else -2 ^ 63
    if takes_nearest then
        return math.clamp(number, -INT_MAX, INT_MAX)
    end
    number %= 2 ^ 32
    return if number > INT_MAX then number - 2 ^ 32 else number
end

local function int(value)
    return if value == nil or is_int(value) then value else narrowed(value, false)
end

-- Converts to a position in a string.
local function position(value)
    return if value == nil or is_int(value) then value else narrowed(value, true)
end

local function contains(whole, part)
    return string.find(whole, part, 1, true) ~= nil
end

-- Returns the part of a string that functions of C see: that before the first zero byte.
local function terminated(value)
    local zero = type(value) == "string" and string.find(value, "\0", 1, true)
    return if zero then string.sub(value, 1, zero - 1) else value
end

---- Basic functions

function lua.assert(...)
    local holds, message = ...
    if holds or message == nil then
        return assert(...)
    end
    assert(holds, text(message))
end

function lua.error(problem, level)
    level = if level == nil then 1 else int(level)
    if type(level) == "number" and level > 0 then
        error(text(problem), math.min(level + 1, INT_MAX))
    end
    error(problem, level)
end

function lua.select(index, ...)
    return select(if index == "#" then index else int(index), ...)
end

function lua.tonumber(...)
    local value, base = ...
    base = int(base)
    if base == nil or base == 10 then
        return tonumber(value) or if select("#", ...) == 0 then tonumber() else nil
    end
    return tonumber(text(value), base)
end

function lua.tostring(...)
    local value = ...
    if type(value) == "number" then
        return text(value)
    end
    return if value == null then "userdata: (nil)" else tostring(...)
end

function lua.unpack(list, from, to)
    from, to = int(from), int(to)
    if type(list) == "table" and (tonumber(to) or rawlen(list)) - (tonumber(from) or 1) >= RESULTS_MAX then
        error("too many results to unpack")
    end
    return unpack(list, from, to)
end

---- math

lua.math.mod = math.fmod

function lua.math.ldexp(fraction, exponent)
    return math.ldexp(fraction, int(exponent))
end

function lua.math.log(number)
    return math.log(number)
end

function lua.math.max(...)
    check_arguments(...)
    return math.max(...)
end

function lua.math.min(...)
    check_arguments(...)
    return math.min(...)
end

-- State of `lrand48` (POSIX), which Redis uses: 48 bits, in halves whose products are exact. Each script gets its own with its first number.
local HALF = 2 ^ 24
local random_high, random_low = 0, 0
-- A table and no function, because a call would cost each script two interrupts.
local generator = { is_seeded = false }

local function checked_int(value, index, name)
    value = int(value)
    if type(value) ~= "number" then
        error("bad argument #" .. index .. " to '" .. name .. "' (number expected, got " .. type(value) .. ")")
    end
    return value
end

function lua.math.randomseed(seed)
    local state = checked_int(seed, 1, "randomseed") % 2 ^ 32 * 2 ^ 16 + 0x330E
    random_high, random_low = state // HALF, state % HALF
    generator.is_seeded = true
end

function lua.math.random(...)
    if not generator.is_seeded then
        random_high, random_low = math.random(HALF) - 1, math.random(HALF) - 1
        generator.is_seeded = true
    end
    local low = random_low * 0xECE66D + 0xB
    random_high, random_low = (random_high * 0xECE66D + random_low * 0x5DE + low // HALF) % HALF, low % HALF
    local fraction = (random_high * 2 ^ 7 + random_low // 2 ^ 17) % INT_MAX / INT_MAX
    local count, first, second = select("#", ...), ...
    if count == 0 then
        return fraction
    elseif count > 2 then
        error("wrong number of arguments")
    end
    local least = if count == 1 then 1 else checked_int(first, 1, "random")
    local most = checked_int(if count == 1 then first else second, count, "random")
    if least > most then
        error("bad argument #" .. count .. " to 'random' (interval is empty)")
    end
    return math.floor(fraction * (most - least + 1)) + least
end

---- string

for _, name in { "len", "lower", "reverse", "upper" } do
    local native = string[name]
    lua.string[name] = function(value)
        return native(text(value))
    end
end

function lua.string.byte(value, from, to)
    value, from, to = text(value), position(from), position(to)
    local is_long = type(to) == "number" and type(value) == "string" and #value > RESULTS_MAX
    if is_long and #string.sub(value, from or 1, to) > RESULTS_MAX then
        error("stack overflow (string slice too long)")
    end
    return string.byte(value, from, to)
end

function lua.string.char(...)
    check_arguments(...)
    local codes = { ... }
    for index, code in codes do
        codes[index] = int(code)
    end
    return string.char(unpack(codes, 1, select("#", ...)))
end

function lua.string.rep(value, count)
    return string.rep(text(value), int(count))
end

function lua.string.sub(value, from, to)
    return string.sub(text(value), position(from), position(to))
end

-- Converts the values for the options of a format. Lua 5.1 ends the result of an option at a zero byte, unless that is a long string.
local function format_converted(template, values)
    local used = 0
    template = string.gsub(template, "%%([^%a%%*]*)(.)", function(form, letter)
        if letter == "%" and form == "" then
            return nil
        elseif letter == "*" then
            error("invalid option '%*' to 'format'")
        end
        used += 1
        local value = values[used]
        if letter == "c" and tonumber(value) then
            values[used] = terminated(string.format("%" .. form .. "c", value))
            return "%s"
        elseif letter == "s" or letter == "q" then
            value = text(value)
            values[used] = if letter == "s" and type(value) == "string" and #value < 100 then terminated(value) else value
        end
        return nil
    end)
    return string.format(template, unpack(values, 1, values.n))
end

function lua.string.format(template, ...)
    check_arguments(...)
    template = text(template)
    if type(template) ~= "string" then
        return string.format(template)
    end
    local values, is_same = table.pack(...), not string.find(template, "%%[^%a%%]*[c*]")
    for index = 1, values.n do
        local value = values[index]
        is_same = is_same and if type(value) == "number" then is_short(value) else rawequal(value, terminated(value))
    end
    return if is_same then string.format(template, ...) else format_converted(template, values)
end

-- Returns the pattern for Luau. In Lua 5.1 it ends at a zero byte, and `%g` is a letter. Fails if a search could take too long.
local function pattern_for(subject, pattern)
    pattern = terminated(text(pattern))
    if type(subject) ~= "string" or type(pattern) ~= "string" then
        return pattern
    end
    if contains(pattern, "%g") or contains(pattern, "%G") then
        pattern = string.gsub(pattern, "%%(.)", { g = "g", G = "G" })
    end
    if #subject * #pattern > QUICK_SEARCH_MAX then
        search.check_pattern(subject, pattern)
    end
    return pattern
end

-- Converts to the start of a search. Lua 5.1 tries the end of the string if the start is behind it.
local function start_in(subject, from)
    from = position(from)
    return if type(subject) == "string" and type(from) == "number" then math.min(from, #subject + 1) else from
end

function lua.string.find(subject, pattern, from, is_plain)
    subject, pattern = text(subject), text(pattern)
    from = start_in(subject, from)
    if type(subject) ~= "string" or type(pattern) ~= "string" then
        return string.find(subject, pattern, from)
    elseif not is_plain and string.find(pattern, "^[^%z$^*+?.([%%-]*[$^*+?.([%%-]") then
        return string.find(subject, pattern_for(subject, pattern), from)
    elseif #subject * #pattern > QUICK_SEARCH_MAX then
        return search.find(subject, pattern, from)
    end
    return string.find(subject, pattern, from, true)
end

function lua.string.match(subject, pattern, from)
    subject = text(subject)
    return string.match(subject, pattern_for(subject, pattern), start_in(subject, from))
end

function lua.string.gmatch(subject, pattern)
    subject = text(subject)
    return string.gmatch(subject, pattern_for(subject, pattern))
end

lua.string.gfind = lua.string.gmatch

-- Lua 5.1 ignores a `%` before any other character than a digit. At the end it reads the zero byte behind the string.
local function unescaped(character)
    return if character == "" then "\0" else not contains("0123456789%", character) and character
end

-- Returns the replacement for Luau's `gsub`.
local function replacement_for(replacement)
    if type(replacement) == "function" then
        return function(...)
            return text((replacement(...)))
        end
    elseif type(replacement) == "table" then
        return function(key)
            return text(replacement[key])
        end
    elseif type(replacement) == "string" and contains(replacement, "%") then
        return (string.gsub(replacement, "%%(.?)", unescaped))
    end
    return text(replacement)
end

function lua.string.gsub(subject, pattern, replacement, count)
    subject = text(subject)
    return string.gsub(subject, pattern_for(subject, pattern), replacement_for(replacement), int(count))
end

---- table

function lua.table.concat(list, separator, from, to)
    from, to = int(from), int(to)
    local texts = list
    if type(list) == "table" and type(from or 1) == "number" and type(to or 1) == "number" then
        to = if to == nil then rawlen(list) else to
        for index = from or 1, to or 0 do
            local value = rawget(list, index)
            if type(value) == "number" and not is_short(value) then
                if rawequal(texts, list) then
                    texts = {}
                    for key, other in next, list do
                        texts[key] = other
                    end
                end
                texts[index] = text(value)
            elseif value == nil then
                break
            end
        end
    end
    return table.concat(texts, text(separator), from, to)
end

function lua.table.insert(list, ...)
    if select("#", ...) ~= 2 then
        return table.insert(list, ...)
    end
    local at, value = ...
    at = int(at)
    if type(list) == "table" and type(at) == "number" and at < 1 then
        -- Luau makes no room there.
        for index = rawlen(list), at, -1 do
            rawset(list, index + 1, rawget(list, index))
        end
    end
    table.insert(list, at, value)
end

function lua.table.remove(list, at)
    return table.remove(list, int(at))
end

function lua.table.setn()
    error("'setn' is obsolete")
end

local function is_less(one, other)
    return one < other
end

-- Whether Luau can sort a list in little time: it has only numbers and strings, and these aren't too many or too long together.
local function is_quick_to_sort(list)
    local bytes = 0
    for _, value in next, list do
        local kind = type(value)
        bytes += if kind == "number" then 32 elseif kind == "string" then 32 + #value else math.huge
    end
    return bytes <= QUICK_SORT_BYTES_MAX
end

local function swap(list, one, other)
    local value = rawget(list, one)
    rawset(list, one, rawget(list, other))
    rawset(list, other, value)
end

-- Quicksort with the median of three (Sedgewick, Algorithms in Modula-3). It makes the comparisons of Lua 5.1, so equal elements get the same
-- order, and an order such as `<=` fails only where it does in Redis.
local function quicksort(list, first, last, is_before)
    while first < last do
        local middle = (first + last) // 2
        if is_before(rawget(list, last), rawget(list, first)) then
            swap(list, first, last)
        end
        if middle == first then
            return
        elseif is_before(rawget(list, middle), rawget(list, first)) then
            swap(list, middle, first)
        elseif is_before(rawget(list, last), rawget(list, middle)) then
            swap(list, middle, last)
        end
        if last - first == 2 then
            return
        end
        local pivot, up, down = rawget(list, middle), first, last - 1
        swap(list, middle, down)
        repeat
            up, down = up + 1, down - 1
            while is_before(rawget(list, up), pivot) do
                assert(up <= last, INVALID_ORDER)
                up += 1
            end
            while is_before(pivot, rawget(list, down)) do
                assert(down >= first, INVALID_ORDER)
                down -= 1
            end
            swap(list, up, if up <= down then down else last - 1)
        until up > down
        -- Only the shorter part takes a level of the stack.
        if up - first < last - up then
            quicksort(list, first, up - 1, is_before)
            first = up + 1
        else
            quicksort(list, up + 1, last, is_before)
            last = up - 1
        end
    end
end

function lua.table.sort(list, is_before)
    if type(list) == "table" and (type(is_before) == "function" or (is_before == nil and not is_quick_to_sort(list))) then
        quicksort(list, 1, rawlen(list), is_before or is_less)
    else
        table.sort(list, is_before)
    end
end

-- These call a function for each element. If it is built in, too, there would be no interrupt.
for _, name in { "foreach", "foreachi" } do
    local native = table[name]
    lua.table[name] = function(list, visit)
        return native(list, if type(visit) ~= "function" then visit else function(...)
            return visit(...)
        end)
    end
end

---- Helpers: see `syntax.rs`.

local helpers = { text = text, pack = table.pack }

function helpers.pass(...)
    return ...
end

function helpers.iterator(step, state, first)
    if type(step) ~= "table" then
        return step, state, first
    end
    return function(...)
        return step(...)
    end, state, first
end

function helpers.length(value)
    return if type(value) == "table" then rawlen(value) else #value
end

function helpers.equal(one, other)
    return rawequal(one, other) or one == other
end

function helpers.unequal(one, other)
    return not helpers.equal(one, other)
end

-- A metamethod gets a number as it is.
function helpers.concat(left, right)
    local left_text, right_text = text(left), text(right)
    return if type(left_text) == "string" and type(right_text) == "string" then left_text .. right_text else left .. right
end

return lua, helpers, generator
