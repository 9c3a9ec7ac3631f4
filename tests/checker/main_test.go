package main

import (
	"fmt"
	"io"
	"math"
	"math/rand"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
)

// lines turns `op arg call return result; ...` into input, all on one key.
func lines(short string) io.Reader {
	var all strings.Builder
	for _, one := range strings.Split(short, ";") {
		w := strings.Fields(one)
		fmt.Fprintf(&all, `{"history":"h","client":0,"key":"k","op":%q,"arg":%s,"call":%s,"return":%s,"result":%s}`+"\n",
			w[0], w[1], w[2], w[3], w[4])
	}
	return strings.NewReader(all.String())
}

func TestVerdicts(t *testing.T) {
	for history, want := range map[string]int{
		`setnx "a" 1 4 "0"; setnx "b" 2 3 "1"; get null 5 6 "b"`:      linearizable,
		`setnx "a" 1 4 "1"; setnx "b" 2 3 "1"`:                        notLinearizable,
		`incr null 1 4 "1"; incr null 2 3 "1"`:                        notLinearizable,
		`set "a" 1 2 "OK"; get null 3 4 null`:                         notLinearizable,
		`getset "7" 1 2 null; incr null 3 4 "8"; del null 5 6 "1"`:    linearizable,
		`set "a" 1 null null; get null 2 3 null; get null 4 5 "a"`:    linearizable,
		`set "a" 1 null null; get null 2 3 "a"; get null 4 5 null`:    notLinearizable,
		`incr null 1 null null; incr null 2 3 "1"; get null 4 5 "1"`:  linearizable,
		`incr null 1 null null; incr null 2 3 "2"; incr null 4 5 "4"`: notLinearizable,
		`get null 1 2 "a"; set "a" 3 null null`:                       notLinearizable,
		`append "a" 1 2 "1"`:                                          noVerdict,
		`set null 1 2 "OK"`:                                           noVerdict,
		`get null 2 1 null`:                                           noVerdict,
		`get null 1 2 7`:                                              noVerdict,
	} {
		var out strings.Builder
		got := check(lines(history), &out, io.Discard, time.Minute)
		if got != want || (out.Len() > 0) != (want == notLinearizable) {
			t.Errorf("%s: exit code %d, want %d; printed %q", history, got, want, out.String())
		}
	}
}

func TestHistoriesAndKeysAreSeparate(t *testing.T) {
	var input, out strings.Builder
	for _, name := range []string{"a k", "a l", "b k", "b k"} {
		fmt.Fprintf(&input, `{"history":%q,"key":%q,"op":"incr","call":1,"return":2,"result":"1"}`, name[:1], name[2:])
	}
	check(strings.NewReader(input.String()), &out, io.Discard, time.Minute)
	if want := "b: key \"k\" (2 operations) is not linearizable\n"; out.String() != want {
		t.Errorf("printed %q, want %q", out.String(), want)
	}
}

func TestShortcutsChangeNoVerdict(t *testing.T) {
	plain := porcupine.Model{
		Init: func() any { return value{} },
		Step: func(before, input, _ any) (bool, any) {
			op := input.(*operation)
			next, answer := execute(before.(value), op)
			return op.Return == nil || sameResult(answer, op.Result), next
		},
	}
	names := []string{"get", "set", "setnx", "getset", "incr", "del"}
	verdicts := map[bool]int{}
	random := rand.New(rand.NewSource(1))
	for round := 0; round < 20000; round++ {
		var ops []*operation
		var history []porcupine.Operation
		var held value
		for i := 0; i < 8; i++ {
			// Some operations are recorded at another time than they happen.
			call := int64(3*i - random.Intn(9))
			returned := call + int64(random.Intn(6))
			op := &operation{Op: names[random.Intn(6)], Arg: text(fmt.Sprint(random.Intn(4))), Call: &call}
			held, op.Result = execute(held, op)
			if op.Return = &returned; random.Intn(3) == 0 {
				op.Return, returned = nil, math.MaxInt64
			}
			ops = append(ops, op)
			history = append(history, porcupine.Operation{Input: op, Call: call, Return: returned})
		}
		want := porcupine.CheckOperations(plain, history)
		if porcupine.CheckOperations(model, steps(ops)) != want {
			t.Fatalf("round %d: the plain model says %v", round, want)
		}
		verdicts[want]++
	}
	if verdicts[true] < 1000 || verdicts[false] < 1000 {
		t.Errorf("too few histories of one kind: %v", verdicts)
	}
}
