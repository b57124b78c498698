# Needs the target: rustup target add wasm32-unknown-unknown
hello.wasm: hello.rs hello.json $(wildcard tenure*.rs)
	rustc --edition 2024 --crate-type cdylib --target wasm32-unknown-unknown -C opt-level=s -C lto -C panic=abort \
		-C strip=symbols -C codegen-units=1 -C link-arg=-zstack-size=32768 -o $@ $<

.PHONY: test
test: hello.wasm
	sh test.sh
