// Package tenure is the guest side of tenure_command_1_1 for Go. use/plugins-interface.md in the book describes the interface.
package tenure

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"unsafe"
)

// Command is the function of a command. It gets the arguments without the name.
//
// Its reply is nil, a bool, int, int64, float64, string, []byte, []any or map[string]any. After an error or a panic, its writes are undone.
type Command func(args []string) (any, error)

var commands = map[string]Command{}

// Handle sets the function of a command in plugin.json. Call it in init.
func Handle(name string, command Command) {
	commands[strings.ToUpper(name)] = command
}

// Call runs a command of Redis on the keys of the current command. Its reply is nil, a bool, int64, float64, string, []any or map[string]any.
func Call(args ...any) (any, error) {
	// The list has the addresses as numbers, so the texts must be kept alive.
	texts, list := make([]string, len(args)), make([]uint32, 0, 2*len(args))
	for at, arg := range args {
		if raw, isRaw := arg.([]byte); isRaw {
			arg = string(raw)
		}
		texts[at] = fmt.Sprint(arg)
		list = append(list, uint32(uintptr(unsafe.Pointer(unsafe.StringData(texts[at])))), uint32(len(texts[at])))
	}
	call(unsafe.Pointer(unsafe.SliceData(list)), uint32(len(args)))
	runtime.KeepAlive(texts)
	result := make([]byte, resultLen())
	resultRead(0, unsafe.Pointer(unsafe.SliceData(result)), uint32(len(result)))
	return read(bytes.NewBuffer(result))
}

// read reads a reply in RESP3.
func read(from *bytes.Buffer) (any, error) {
	line, _ := from.ReadString('\n')
	kind, text := line[0], line[1:len(line)-2]
	count, _ := strconv.Atoi(text)
	switch kind {
	case '_':
		return nil, nil
	case '-':
		return nil, errors.New(text)
	case ':':
		return strconv.ParseInt(text, 10, 64)
	case ',':
		return strconv.ParseFloat(text, 64)
	case '#':
		return text == "t", nil
	case '$':
		return string(from.Next(count + 2)[:count]), nil
	case '=':
		return string(from.Next(count + 2)[len("txt:"):count]), nil
	case '*', '~':
		elements := make([]any, count)
		for at := range elements {
			elements[at], _ = read(from)
		}
		return elements, nil
	case '%':
		pairs := make(map[string]any, count)
		for range count {
			key, _ := read(from)
			pairs[fmt.Sprint(key)], _ = read(from)
		}
		return pairs, nil
	}
	return text, nil
}

func reply(value any) {
	switch value := value.(type) {
	case nil:
		replyNull()
	case bool:
		replyBoolean(value)
	case int:
		replyInteger(int64(value))
	case int64:
		replyInteger(value)
	case float64:
		replyDouble(value)
	case string:
		replyBulk(value)
	case []byte:
		replyBulk(string(value))
	case []any:
		replyArray(uint32(len(value)))
		for _, element := range value {
			reply(element)
		}
	case map[string]any:
		replyMap(uint32(len(value)))
		for key, element := range value {
			reply(key)
			reply(element)
		}
	default:
		panic(fmt.Sprintf("%T can't be the reply of a command", value))
	}
}

//go:wasmexport tenure_command_1_0
func run(int32) int32 {
	defer reportPanic()
	args := make([]string, argCount())
	for index := range args {
		arg := make([]byte, argLen(uint32(index)))
		argRead(uint32(index), unsafe.Pointer(unsafe.SliceData(arg)), uint32(len(arg)))
		args[index] = string(arg)
	}
	command, isHandled := commands[strings.ToUpper(args[0])]
	if !isHandled {
		panic("tenure.Handle was not called for " + args[0])
	}
	value, err := command(args[1:])
	if err != nil {
		fail(err.Error())
		return 1
	}
	reply(value)
	return 0
}

// reportPanic ends the call with the message of a panic, and the innermost line outside of the runtime.
func reportPanic() {
	if cause := recover(); cause != nil {
		callers := make([]uintptr, 16)
		frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
		frame, more := frames.Next()
		for more && strings.HasPrefix(frame.Function, "runtime.") {
			frame, more = frames.Next()
		}
		panicked(fmt.Sprintf("%s:%d: %v", frame.File, frame.Line, cause))
	}
}

//go:wasmimport tenure_command_1_1 arg_count
func argCount() uint32

//go:wasmimport tenure_command_1_1 arg_len
func argLen(index uint32) uint32

//go:wasmimport tenure_command_1_1 arg_read
func argRead(index uint32, at unsafe.Pointer, capacity uint32) uint32

//go:wasmimport tenure_command_1_1 call
func call(list unsafe.Pointer, count uint32) int32

//go:wasmimport tenure_command_1_1 result_len
func resultLen() uint32

//go:wasmimport tenure_command_1_1 result_read
func resultRead(offset uint32, at unsafe.Pointer, capacity uint32) uint32

//go:wasmimport tenure_command_1_1 reply_null
func replyNull()

//go:wasmimport tenure_command_1_1 reply_boolean
func replyBoolean(yes bool)

//go:wasmimport tenure_command_1_1 reply_integer
func replyInteger(number int64)

//go:wasmimport tenure_command_1_1 reply_double
func replyDouble(number float64)

//go:wasmimport tenure_command_1_1 reply_bulk
func replyBulk(text string)

//go:wasmimport tenure_command_1_1 reply_array
func replyArray(replies uint32)

//go:wasmimport tenure_command_1_1 reply_map
func replyMap(pairs uint32)

//go:wasmimport tenure_command_1_1 fail
func fail(text string)

//go:wasmimport tenure_command_1_1 panic
func panicked(text string)

// FencingToken returns a number that is larger than that of every earlier call on this shard, or 0 in a read-only command.
//
//go:wasmimport tenure_command_1_1 fencing_token
func FencingToken() int64
