// The checker asks Porcupine whether recorded operations on Redis keys are linearizable.
//
// It reads one operation per line from standard input, in any order:
//
//	{"history":"seed 7","client":0,"key":"k","op":"set","arg":"v","call":10,"return":12,"result":"OK"}
//
// "op" is get, set, setnx, getset, incr or del. "result" is text or null: numbers are decimal, and
// setnx and del answer "1" or "0". "return" is null if the outcome is unknown: the operation may
// happen at any later time, or never. Operations with equal times overlap. Keys start absent.
//
// It prints one line for each history and key that is not linearizable, and then exits with 1.
// Bad input and a timeout exit with 2.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	linearizable    = 0
	notLinearizable = 1
	noVerdict       = 2
)

type operation struct {
	History string
	Client  uint64
	Key     string
	Op      string
	Arg     *string
	Call    *int64
	Return  *int64
	Result  *string
}

func (op *operation) validate() error {
	switch op.Op {
	case "get", "incr", "del":
	case "set", "setnx", "getset":
		if op.Arg == nil {
			return fmt.Errorf("%s needs an arg", op.Op)
		}
	default:
		return fmt.Errorf("unknown op %q", op.Op)
	}
	if op.Call == nil {
		return errors.New("call is missing")
	}
	if op.Return != nil && (*op.Return < *op.Call || *op.Return == math.MaxInt64) {
		return errors.New("return is before call, or too large")
	}
	return nil
}

// read groups the operations by history and key, in the order of their first appearance.
func read(input io.Reader) ([][]*operation, error) {
	var parts [][]*operation
	places := map[[2]string]int{}
	decoder := json.NewDecoder(input)
	// A misspelled "return" would make every outcome unknown, and every history pass.
	decoder.DisallowUnknownFields()
	for number := 1; ; number++ {
		op := new(operation)
		err := decoder.Decode(op)
		if err == io.EOF {
			return parts, nil
		}
		if err == nil {
			err = op.validate()
		}
		if err != nil {
			return nil, fmt.Errorf("operation %d: %w", number, err)
		}
		name := [2]string{op.History, op.Key}
		if _, known := places[name]; !known {
			places[name] = len(parts)
			parts = append(parts, nil)
		}
		parts[places[name]] = append(parts[places[name]], op)
	}
}

// check returns the exit code. A violation counts more than a timeout for another key.
func check(input io.Reader, out, problems io.Writer, timeout time.Duration) int {
	parts, err := read(input)
	if err != nil {
		fmt.Fprintln(problems, "bad input:", err)
		return noVerdict
	}
	code := linearizable
	for _, ops := range parts {
		name := fmt.Sprintf("%s: key %q (%d operations)", ops[0].History, ops[0].Key, len(ops))
		switch porcupine.CheckOperationsTimeout(model, steps(ops), timeout) {
		case porcupine.Illegal:
			fmt.Fprintln(out, name, "is not linearizable")
			code = notLinearizable
		case porcupine.Unknown:
			fmt.Fprintln(problems, name, "has no verdict after", timeout)
			if code == linearizable {
				code = noVerdict
			}
		}
	}
	return code
}

func main() {
	timeout := flag.Duration("timeout", 30*time.Second, "the time limit for one key")
	flag.Parse()
	os.Exit(check(os.Stdin, os.Stdout, os.Stderr, *timeout))
}
