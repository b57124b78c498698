-- Calls the function that ARGV[1] names with each value below, and with random lists of them. Returns a line for each call.
-- ARGV[2] is a seed, and ARGV[3] the number of random lists.
local library, name = ARGV[1]:match('(.*)%.(.*)')
local tested = _G[library][name]

-- Integers stay small when they are cut to 32 bits: Redis would loop or allocate for that long.
local zero = 0
local NUMBERS = {0, 1, 2, 3, -1, -2, 7, 16, 65, 256, 2.5, -0.5, -zero, 0.1 + 0.2, 1e-7, 2^32 + 2, 2^50, -2^53, 2^63, 1 / zero, -1 / zero}
local STRINGS = {
    '', 'hello', 'a\0b', ' 0x1F ', '2', '-1.5', '1e2', '4294967299', '#', '\255\n"', 'l+', '(l)(.)', '%g', '^h', '[%a', '()', '%1%x%', '%b',
    '%s|%5s', '%d %x', '%5.2f%%', '%q%c', '%-3c%.2s', '%*', '>i2', 'sc0', '[1,{"a":0.1}]', '\146\1\161a',
}
local function callback(value) return type(value) == 'string' and #value / 3 or nil end
local OTHERS = {
    function() return nil end,
    function() return false end,
    function() return true end,
    function() return callback end,
    function() return {} end,
    function() return {3, 0.1 + 0.2, 1e15} end,
    function() return {'b', 'c', 'a'} end,
    function() return {l = 1 / 3} end,
}

local state = tonumber(ARGV[2]) + 1
local function random(count)
    state = state * 16807 % 2147483647
    return math.floor(state / 16) % count + 1
end

local COUNT = #NUMBERS + #STRINGS + #OTHERS
local function value(index)
    return NUMBERS[index] or STRINGS[index - #NUMBERS] or OTHERS[index - #NUMBERS - #STRINGS]()
end

-- Calls that are left out: Redis refuses surplus arguments or a nil, accepts a meaningless format, or leaves the result to its compiler.
local IS_QUIRK = {
    ['bit.tohex'] = function(count, _, digits) return count > 1 and digits == nil end,
    ['cmsgpack.unpack_one'] = function(count) return count > 2 end,
    ['cmsgpack.unpack_limit'] = function(count) return count > 3 end,
    ['struct.pack'] = function(_, _, number) return number == 1 / zero end,
    ['struct.size'] = function(_, format) return format ~= '>i2' and format ~= 'sc0' and format ~= '' end,
    ['struct.unpack'] = function(_, format) return format == '' end,
}

-- The words of errors may differ. An iterator is known by its first results.
local function outcome(succeeded, ...)
    if not succeeded then return 'error' end
    if ARGV[1]:find('^string%.g[fm]') then return show((pcall(...))) == 'true' and show(...) .. show(pcall(...)) or 'error' end
    if name:find('pcall$') and not ... then return 'caught' end
    if name == 'loadstring' and not ... then return (show(...):gsub('[\128-\255]+', '?'):gsub(" near 'char%(0%)'", '')) end
    return (show(...):gsub(': 0x%x+', ': address'):gsub('"dump"=function ', ''))
end

local lines = {}
local function call(...)
    local count, arguments = select('#', ...), {}
    for index = 1, count do arguments[index] = value((select(index, ...))) end
    if IS_QUIRK[ARGV[1]] and IS_QUIRK[ARGV[1]](count, arguments[1], arguments[2]) then return end
    local before = show(unpack(arguments, 1, count))
    math.randomseed(#lines)
    local result = outcome(pcall(tested, unpack(arguments, 1, count)))
    if name == 'randomseed' then result = result .. show(math.random()) end
    local after = library == 'table' and show(arguments[1]) or ''
    lines[#lines + 1] = '(' .. before .. ') => ' .. result .. ' ' .. after
    return result ~= 'error'
end

-- Picks arguments of the types that the function has taken before, most of the time.
local taken = {}
local function try(...)
    if call(...) then taken[#taken + 1] = {...} end
end

call()
for first = 1, COUNT do try(first) end
for _ = 1, tonumber(ARGV[3]) do
    local list = {unpack(#taken > 0 and random(4) > 1 and taken[random(#taken)] or {random(COUNT), random(COUNT)})}
    list[random(math.min(#list + 1, 4))] = random(COUNT)
    if random(2) == 1 and #list < 4 then list[#list + 1] = random(COUNT) end
    try(unpack(list))
end
return lines
