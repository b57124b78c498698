-- Returns values as text that is the same on every server. Uses no conversion of numbers that is under test.
local function show(...)
    local parts = {}
    for index = 1, select('#', ...) do
        local value = select(index, ...)
        if type(value) == 'number' then
            parts[index] = value ~= value and 'nan' or string.format('%.17g', value)
        elseif type(value) == 'string' then
            parts[index] = '"' .. value .. '"'
        elseif type(value) == 'table' and not getmetatable(value) then
            local entries = {}
            for key, element in next, value do
                entries[#entries + 1] = show(key) .. '=' .. show(element)
            end
            table.sort(entries)
            parts[index] = '{' .. table.concat(entries, ' ') .. '}'
        else
            parts[index] = (value == nil or type(value) == 'boolean') and tostring(value) or type(value)
        end
    end
    return table.concat(parts, ', ')
end
