//! Results of the libraries, and their limits.

use mlua::{Error, Lua, MultiValue, Value};

/// Expressions, and their results in redis-server 7.0 (`redis-cli EVAL`), with escape sequences.
const RESULTS_IN_REDIS: &str = r##"
bit.tobit(0xffffffff) => -1
bit.tohex(65535, -2147483648) => 0000FFFF
bit.tohex(255, 2) => ff
bit.band('7', 3) => 3
bit.tobit(2.5) => 2
bit.rol(1, 33) => 2
bit.lshift(1, -1) => -2147483648
bit.rshift(-1, 32) => -1
bit.band(2.5, 3.5) => 0
bit.bor(-1.5, 0) => -2
bit.lshift(1, 1.5) => 4
bit.bor(2^49 + 7, 0) => 7
bit.bor(2^53 + 8, 0) => 4
bit.bor(0/0, 1) => 1
bit.bor(-4294967296, 4294967295) => -1
bit.bnot(0) => -1
bit.bswap(0x12345678) => 2018915346
bit.bor(1, 2, 4, 8, 16, 32, 64, 128) => 255
bit.bxor(-1, 0xf0f0f0f0) => 252645135
bit.lshift(1, 31) => -2147483648
bit.rshift(-1, 28) => 15
bit.arshift(-256, 4) => -16
cjson.encode({}) => {}
cjson.encode() => bad argument #1 to 'encode' (expected 1 argument)
cjson.encode(1700000000000) => 1700000000000
cjson.encode(123456789012345) => 1.2345678901234e+14
cjson.encode(0.1+0.2) => 0.3
cjson.encode({1,2,nil,4}) => [1,2,null,4]
cjson.encode({[1]=1,[11]=1}) => Cannot serialise table: excessively sparse array
cjson.encode({[10]=1}) => [null,null,null,null,null,null,null,null,null,1]
cjson.encode({[2^40]=1}) => {\"1099511627776\":1}
cjson.encode({[2^31-1]=1}) => Cannot serialise table: excessively sparse array
cjson.encode({[1.5]=1}) => {\"1.5\":1}
cjson.encode({[true]=1}) => Cannot serialise boolean: table key must be a number or string
cjson.encode(function() end) => Cannot serialise function: type not supported
cjson.encode(0/0) => Cannot serialise number: must not be NaN or Inf
cjson.encode('a/b"c\\d\127\1\n\255') => \"a\\/b\\\"c\\\\d\\u007f\\u0001\\n\xff\"
cjson.encode(cjson.null) => null
cjson.encode(-0.0) => -0
cjson.encode(1e-5) => 1e-05
cjson.encode(cjson.decode('[[],{},[1,[2]]]')) => [{},{},[1,[2]]]
cjson.decode('') => Expected value but found T_END at character 1
cjson.decode('{') => Expected object key string but found T_END at character 2
cjson.decode('[1,]') => Expected value but found T_ARR_END at character 4
cjson.decode('{"a":1,}') => Expected object key string but found T_OBJ_END at character 8
cjson.decode('{"a" 1}') => Expected colon but found T_NUMBER at character 6
cjson.decode('[1 2]') => Expected comma or array end but found T_NUMBER at character 4
cjson.decode('1 2') => Expected the end but found T_NUMBER at character 3
cjson.decode('"abc') => Expected value but found unexpected end of string at character 5
cjson.decode('"a\\qb"') => Expected value but found invalid escape code at character 3
cjson.decode('"a\\ud800b"') => Expected value but found invalid unicode escape code at character 3
cjson.decode('"\\u0000"') => \x00
cjson.decode('null') => null
cjson.decode('nan') => nan
cjson.decode('-inf') => -inf
cjson.decode('\0\0') => JSON parser does not support UTF-16 or UTF-32
cjson._VERSION => 2.1.0
cjson.encode_max_depth(0) => bad argument #1 to 'encode_max_depth' (expected integer between 1 and 2147483647)
cjson.encode_sparse_array() => false 2 10
cjson.encode_invalid_numbers('x') => bad argument #1 to 'encode_invalid_numbers' (invalid option 'x')
cjson.new().encode_sparse_array(true,1,0) => true 1 0
cjson.new().encode_invalid_numbers('null') => null
(function() local c=cjson.new() c.encode_sparse_array(true) return c.encode({[100]=1}) end)() => {\"100\":1}
(function() local c=cjson.new() c.encode_invalid_numbers(true) return c.encode({1/0,-1/0,0/0}) end)() => [inf,-inf,nan]
(function() local c=cjson.new() c.encode_invalid_numbers('null') return c.encode({1/0,-1/0,0/0}) end)() => [null,null,null]
(function() local c=cjson.new() c.encode_number_precision(3) return c.encode({1234567,0.12345,1/3,100,99999}) end)() => [1.23e+06,0.123,0.333,100,1e+05]
(function() local c=cjson.new() c.encode_max_depth(2) return c.encode({{}}),c.encode({{{}}}) end)() => Cannot serialise, excessive nesting (3)
(function() local c=cjson.new() c.decode_max_depth(2) return c.decode('[[[1]]]') end)() => Found too many nested data structures (3) at character 3
(function() local c=cjson.new() c.decode_invalid_numbers(false) return c.decode('[01]') end)() => Expected value but found invalid number at character 2
(function() local c=cjson.new() c.decode_invalid_numbers(false) return c.decode('+1') end)() => Expected value but found invalid token at character 1
cmsgpack.pack(cjson.null) => \xc0
cjson.encode({a={1,'x',true,{}}}) => {\"a\":[1,\"x\",true,{}]}
cjson.decode('"\\u00e9\\ud83d\\ude00\\/\\n"') => \xc3\xa9\xf0\x9f\x98\x80/\n
cjson.encode(cjson.decode('[0.0, -5e3, -1, 0.3e-3, 1023.2, 0e10]')) => [0,-5000,-1,0.0003,1023.2,0]
cjson.encode(cjson.decode(' { "a" : [ null , true ] } ')) => {\"a\":[null,true]}
cjson.encode({cmsgpack.unpack(cmsgpack.pack(-129, 2^40, 1.5, 'a', {1, {x=true}}))}) => [-129,1099511627776,1.5,\"a\",[1,{\"x\":true}]]
cmsgpack.pack() => bad argument #0 to 'pack' (MessagePack pack needs input.)
cmsgpack.pack(0.1) => \xcb?\xb9\x99\x99\x99\x99\x99\x9a
cmsgpack.pack(-1099511627776) => \xd3\xff\xff\xff\x00\x00\x00\x00\x00
cmsgpack.pack({}) => \x90
cmsgpack.pack({1,nil,3}) => \x82\x01\x01\x03\x03
cmsgpack.pack({[1.5]=1}) => \x81\xca?\xc0\x00\x00\x01
cmsgpack.pack({[2^40]=1}) => \x81\xcf\x00\x00\x01\x00\x00\x00\x00\x00\x01
cmsgpack.pack(2^63) => \xca_\x00\x00\x00
cmsgpack.pack(-2^63) => \xd3\x80\x00\x00\x00\x00\x00\x00\x00
cmsgpack.pack(-0.0) => \x00
(function() local a={x=nil,y=5} local b={x=a} a.x=b return #cmsgpack.pack(a) end)() => 73
(function() local a={} a[1]=a return cmsgpack.pack(a) end)() => \x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\xc0
cmsgpack.unpack('\207\255\255\255\255\255\255\255\255') => -1
cmsgpack.unpack('\211\255\255\255\255\255\255\255\254') => -2
cmsgpack.unpack('\221\255\255\255\255') => Missing bytes in input.
cmsgpack.unpack('\219\255\255\255\255') => Missing bytes in input.
cmsgpack.unpack('\193') => Bad data format in input.
cmsgpack.unpack('\129\192\1') => table index is nil
cmsgpack.unpack_one('\1\2\3',1) => 2 2
cmsgpack.unpack_one('\1\2\3',2) => -1 3
cmsgpack.unpack_one('\1\2\3',4) => Start offset 4 greater than input length 3.
cmsgpack.unpack_one('\1\2\3',-1) => Invalid request to unpack with offset of -1 and limit of 3.
cmsgpack.unpack_limit('\1\2\3',2) => 2 1 2
cmsgpack.unpack_limit('\1\2\3',0) => 1 2 3
cmsgpack.unpack_limit('\1\2\3',-1,1) => Invalid request to unpack with offset of 1 and limit of 3.
select('#',cmsgpack.unpack(string.rep('\1',40000))) => stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)
cmsgpack._VERSION => lua-cmsgpack 0.4.0
cmsgpack.pack(string.rep('a', 32)) => \xd9 aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
cmsgpack.pack({[3]='c'}, {a=false}) => \x81\x03\xa1c\x81\xa1a\xc2
struct.pack('!2147483647i') => alignment 2147483647 is not a power of 2
struct.pack('!2147483648i',1) => integral size overflow
struct.pack('!3b',1) => alignment 3 is not a power of 2
struct.pack('i33',1) => integral size 33 is larger than limit of 32
struct.pack('z') => bad argument #1 to 'pack' (invalid format option 'z')
struct.pack('c5','abc') => bad argument #3 to 'pack' (string too short)
struct.pack('s','abc') => abc\x00
struct.pack('b') => bad argument #2 to 'pack' (number expected, got nil)
struct.pack('b','x') => bad argument #2 to 'pack' (number expected, got string)
struct.pack('>I2',258) => \x01\x02
struct.pack('i32',-1) => \xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00
struct.size('!8bd') => 16
struct.size('!bdbi') => 24
struct.size('s') => bad argument #1 to 'size' (option 's' has no fixed size)
struct.size('c2147483647c2147483647') => 4294967294
struct.unpack('bc0','\3abc') => abc 5
struct.unpack('bc0','\4abc') => bad argument #2 to 'unpack' (data string too short)
struct.unpack('c1c0','3abc') => abc 5
struct.unpack('s','abc') => unfinished string in data
struct.unpack('s','abc\0') => abc 5
struct.unpack('b','a',0) => bad argument #3 to 'unpack' (offset must be 1 or greater)
struct.unpack('c2147483647','a') => bad argument #2 to 'unpack' (data string too short)
struct.unpack('b\0b','ab') => 97 2
select('#',struct.unpack(string.rep('b',40000),string.rep('a',40000))) => stack overflow (too many results)
struct.pack('!4 b i > h ! b d', 1, 2, 3, 4, 5.5) => \x01\x00\x00\x00\x02\x00\x00\x00\x00\x03\x04\x00\x00\x00\x00\x00@\x16\x00\x00\x00\x00\x00\x00
struct.unpack('<i3 >i3 I3 f d', struct.pack('<i3 >i3 I3 f d', -2, -3, -4, 1.5, 0.1)) => -2 -3 16777212 1.5 0.10000000000000001 22
struct.unpack('c2xs', 'ab\0cd\0e') => ab cd 7
"##;

fn lua() -> Lua {
    let lua = Lua::new();
    for (name, table) in [
        ("bit", super::bits::table(&lua)),
        ("cjson", super::json::table(&lua, super::json::Settings::default())),
        ("cmsgpack", super::msgpack::table(&lua)),
        ("struct", super::structs::table(&lua)),
    ] {
        lua.globals().set(name, table.unwrap()).unwrap();
    }
    lua
}

/// Runs a script, and returns its results, or the message of its error.
fn run(lua: &Lua, script: &str) -> String {
    let text = |value: &Value| {
        let number = value.as_integer().map(|number| number as f64).or(value.as_f64());
        match (value, number) {
            (_, Some(number)) => tenure_engine::significant(number, 17),
            (Value::String(text), None) => text.as_bytes().escape_ascii().to_string(),
            _ if value.is_null() => "null".to_owned(),
            _ => value.to_string().unwrap(),
        }
    };
    let error = match lua.load(script).eval::<MultiValue>() {
        Ok(results) => return results.iter().map(text).collect::<Vec<_>>().join(" "),
        Err(Error::CallbackError { cause, .. }) => cause.to_string(),
        Err(error) => error.to_string(),
    };
    let message = error.lines().next().unwrap_or_default();
    message.trim_start_matches("runtime error: ").to_owned()
}

#[test]
fn functions_return_what_they_return_in_redis() {
    let lua = lua();
    for case in RESULTS_IN_REDIS.trim().lines() {
        let (expression, expected) = case.split_once(" => ").unwrap();
        assert_eq!(run(&lua, &format!("return {expression}")), expected, "{expression}");
    }
}

/// Redis 7.0 doesn't have this setting.
#[test]
fn empty_arrays_remain_arrays_if_a_script_wants_it() {
    let script = "
        cjson.decode_array_with_array_mt(true)
        local list = cjson.decode('[[],{},[1]]')
        list[3][1] = nil
        return cjson.encode(list)";
    assert_eq!(run(&lua(), script), "[[],{},[]]");
}

#[test]
fn nesting_is_limited() {
    let lua = lua();
    let script = |levels: usize, result: &str| {
        format!("local list = {{}} for _ = 2, {levels} do list = {{list}} end return {result}")
    };
    assert_eq!(
        run(&lua, &script(128, "#cjson.encode(cjson.decode(cjson.encode(list)))")),
        "256"
    );
    let cases = [
        ("cjson.encode(list)", "Cannot serialise, excessive nesting (129)"),
        (
            "cjson.decode(string.rep('[', 1e6))",
            "Found too many nested data structures (129) at character 129",
        ),
        (
            "cmsgpack.unpack(string.rep('\\145', 1e6))",
            "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
        ),
    ];
    for (result, expected) in cases {
        assert_eq!(run(&lua, &script(129, result)), expected);
    }
}

#[test]
fn the_interpreter_limits_the_memory_of_a_function() {
    let lua = lua();
    lua.set_memory_limit(lua.used_memory() + (4 << 20)).unwrap();
    let script = "return cjson.decode('[' .. string.rep('[],', 2e5) .. '1]')";
    assert!(run(&lua, script).contains("not enough memory"));
}
