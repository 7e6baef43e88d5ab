// Reads a history as JSON from standard input, checks it with Porcupine, and prints Ok, Illegal
// or Unknown (timeout). The format is Operation in ../linearizability.ts.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

type operation struct {
	Kind    string
	Start   int64
	End     int64
	Version int64
	Size    int64
}

// The state is the size of the log. It may grow between two operations, because the history omits
// some writes: gateway deliveries, erasures, and appends with an unknown outcome.
var model = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(state, input, _ any) (bool, any) {
		size, op := state.(int64), input.(operation)
		switch op.Kind {
		case "append":
			return op.Version >= size, op.Size
		case "read":
			return op.Size >= size, op.Size
		}
		panic("unknown operation: " + op.Kind)
	},
}

func main() {
	var operations []operation
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&operations); err != nil {
		log.Fatalf("cannot read history: %v", err)
	}
	history := make([]porcupine.Operation, len(operations))
	for i, op := range operations {
		history[i] = porcupine.Operation{Input: op, Call: op.Start, Return: op.End}
	}
	fmt.Println(porcupine.CheckOperationsTimeout(model, history, 2*time.Minute))
}
