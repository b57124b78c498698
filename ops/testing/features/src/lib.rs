//! No code: this package only switches on features of crates from outside.
