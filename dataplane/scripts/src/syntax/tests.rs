//! Code that is accepted and refused. `ops/tenure/tests/all/scripts.rs` compares random code with redis-server.

use super::*;

fn error_of(code: &str) -> String {
    translate(code.as_bytes()).unwrap_err().to_string()
}

#[test]
fn nothing_that_luau_has_added_is_accepted() {
    for (code, expected) in [
        ("type A = A | A", "'=' expected near 'A'"),
        ("export type A = {}", "'=' expected near 'type'"),
        ("@native function f() end", "unexpected symbol near '@'"),
        ("local a: number = 1", "unexpected symbol near ':'"),
        ("function f(a: number) end", "')' expected near ':'"),
        ("function f(): number end", "unexpected symbol near ':'"),
        ("function f<T>() end", "'(' expected near '<'"),
        ("return f<<T>>()", "unexpected symbol near '<'"),
        ("return a :: any", "'<name>' expected near ':'"),
        ("const a = 1", "'=' expected near 'a'"),
        ("a += 1", "'=' expected near '+'"),
        ("a ..= 'x'", "'=' expected near '..'"),
        ("return 7 // 2", "unexpected symbol near '/'"),
        ("return if a then 1 else 2", "unexpected symbol near 'if'"),
        ("while a do continue end", "'=' expected near 'end'"),
        ("return `{a}`", "unexpected symbol near '`'"),
        ("return 0b1", "malformed number near '0b1'"),
        ("return 1_000", "malformed number near '1_000'"),
        ("return 1i", "malformed number near '1i'"),
    ] {
        assert_eq!(error_of(code), format!("1: {expected}"), "{code}");
    }
}

#[test]
fn luau_gets_no_comment_and_only_plain_numbers_and_strings() {
    for (code, expected) in [
        (&b"--!native\n--[=[ ]] ]=] f()"[..], "\nf ( ) "),
        (b"return - -1, .5, 0xA, 1e400", "return - - 1.0 , 0.5 , 10.0 , 1e999 "),
        (
            b"return 0x0, 0xf123456789123456789ffffffffffffffff123456789",
            "return 0.0 , 9.022035380335449e52 ",
        ),
        (br#"f'@\x41\z\65\"'"#, r#"f "@x41zA\034" "#),
        (b"f'\0\xff\\\\'", r#"f "\000\255\092" "#),
        (b"f[=[\r\n]]\n\r]=]", "f \n\n\"]]\\010\" "),
    ] {
        let chunk = translate(code).unwrap();
        assert_eq!(chunk.split_once("function(...)").unwrap().1, format!("{expected};end"));
    }
}

#[test]
fn nesting_is_limited() {
    for opener in ["do ", "if a then ", "(", "f{", "a[", "f(", "return function() "] {
        let error = error_of(&opener.repeat(100_000));
        assert_eq!(error, "1: chunk has too many syntax levels", "{opener}");
    }
}

#[test]
fn an_error_is_one_short_line() {
    let error = error_of(&format!("local [[\r\n{}]]", "x".repeat(10_000)));
    assert_eq!(error, format!("2: '<name>' expected near '[[  {}'", "x".repeat(196)));
}
