package main

import (
	"math"
	"sort"
	"strconv"

	"github.com/anishathalye/porcupine"
)

// value is what a key holds.
type value struct {
	present bool
	text    string
}

func (v value) result() *string {
	if !v.present {
		return nil
	}
	return &v.text
}

func text(s string) *string { return &s }

// execute returns the key's next value and the answer, as a single Redis would.
func execute(v value, op *operation) (value, *string) {
	switch op.Op {
	case "set":
		return value{true, *op.Arg}, text("OK")
	case "getset":
		return value{true, *op.Arg}, v.result()
	case "setnx":
		if v.present {
			return v, text("0")
		}
		return value{true, *op.Arg}, text("1")
	case "del":
		if v.present {
			return value{}, text("1")
		}
		return v, text("0")
	case "incr":
		number, err := strconv.ParseInt(v.text, 10, 64)
		if v.present && err != nil {
			return v, nil
		}
		next := value{true, strconv.FormatInt(number+1, 10)}
		return next, next.result()
	}
	return v, v.result()
}

func sameResult(a, b *string) bool {
	return a == nil && b == nil || a != nil && b != nil && *a == *b
}

// A write with an unknown outcome never returns, and each one would double Porcupine's search.
// So every history gets an end, after which such writes are ignored. Before the end, the model
// rejects three kinds of steps that no linearization needs:
//
//   - an unknown write that changes nothing;
//   - an unknown write that the next operation overwrites unseen;
//   - an unknown INCR or DEL before an equal one that was called earlier.
type state struct {
	value        value
	afterUnknown bool
	incrs, dels  int // unknown ones so far
	ended        bool
}

// step is an operation, or the end if op is nil.
type step struct {
	op   *operation
	rank int // among the unknown operations with the same name, by call
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, _ any) (bool, any) {
		s, in := before.(state), input.(step)
		if s.ended || in.op == nil {
			return true, state{ended: true}
		}
		op, unknown := in.op, in.op.Return == nil
		if s.afterUnknown && (op.Op == "set" || unknown && (op.Op == "getset" || op.Op == "del")) {
			return false, s
		}
		next, answer := execute(s.value, op)
		changed := next != s.value
		s.value, s.afterUnknown = next, unknown
		switch {
		case !unknown:
			return sameResult(answer, op.Result), s
		case op.Op == "incr":
			s.incrs++
			return changed && s.incrs == in.rank, s
		case op.Op == "del":
			s.dels++
			return changed && s.dels == in.rank, s
		}
		return changed, s
	},
}

// steps turns the operations on one key into a history for the model.
func steps(ops []*operation) []porcupine.Operation {
	sort.SliceStable(ops, func(a, b int) bool { return *ops[a].Call < *ops[b].Call })
	history := []porcupine.Operation{{Input: step{}, Call: math.MaxInt64, Return: math.MaxInt64}}
	ranks := map[string]int{}
	for _, op := range ops {
		returned := int64(math.MaxInt64)
		if op.Return != nil {
			returned = *op.Return
		} else if op.Op == "get" {
			continue
		} else {
			ranks[op.Op]++
		}
		history = append(history, porcupine.Operation{
			Input: step{op, ranks[op.Op]}, Call: *op.Call, Return: returned,
		})
	}
	return history
}
