# Needs clang and lld: apt install clang lld
hello.wasm: hello.c hello.json $(wildcard tenure*.h)
	clang --target=wasm32 -std=c11 -Wall -Wextra -Os -nostdlib -fno-builtin -mbulk-memory -Wl,--no-entry -Wl,--strip-all \
		-Wl,-z,stack-size=32768 -o $@ $<

.PHONY: test
test: hello.wasm
	sh test.sh
