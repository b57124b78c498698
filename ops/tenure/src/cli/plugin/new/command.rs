//! HELLO.VISIT key: appends a star to the string at the key, and replies with its length.
#![no_std]

mod tenure;

use tenure::{Refused, refuse, reply};

plugin!(manifest: "hello.json", commands: [visit]);

fn visit() -> Result<(), Refused> {
    let mut key = [0; 256];
    let Some(key) = tenure::argument(1, &mut key) else {
        return refuse("ERR the key is too long");
    };
    // Native commands run on the keys that the manifest declares.
    if tenure::call([b"APPEND", key, b"*"]).is_err() {
        return refuse("WRONGTYPE the key holds no string");
    }
    // The reply of APPEND, as RESP: a colon, the number, and the end of the line.
    let mut answer = [0; 32];
    let digits = tenure::result(&mut answer).iter().filter(|byte| byte.is_ascii_digit());
    reply::integer(digits.fold(0, |number, digit| number * 10 + i64::from(digit - b'0')));
    Ok(())
}
