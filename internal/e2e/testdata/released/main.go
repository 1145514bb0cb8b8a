// This program is built against the client of the previous release. It runs one step for each line of its input, and prints the outcome.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"dmalloc/client"
)

var steps = map[string]func(context.Context, *client.Heap) (any, error){
	"memory":   memory,
	"keys":     keys,
	"list":     list,
	"snapshot": snapshot,
	"watch":    watch,
	"load":     startLoad,
	"progress": awaitProgress,
	"judge":    judgeLoad,
}

func main() {
	conn, err := client.Dial(context.Background(), os.Args[1])
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		result, err := steps[in.Text()](ctx, conn.Heap)
		if cancel(); err != nil {
			result = "error: " + err.Error()
		}
		fmt.Println(result)
	}
}

func memory(ctx context.Context, h *client.Heap) (any, error) {
	x, err := h.Malloc(ctx, 8)
	if err != nil {
		return nil, err
	}
	word := make([]byte, 1)
	_, wrote := h.WriteAt(ctx, []byte{40}, x.Address)
	_, added := h.FetchAdd(ctx, x.Address, 2)
	read := h.ReadAt(ctx, word, x.Address)
	_, stored := h.WriteRegister(ctx, 1, word)
	r, loaded := h.ReadRegister(ctx, 1)
	_, status := h.Status(ctx)
	return r.Value, errors.Join(wrote, added, read, stored, loaded, status, h.Free(ctx, x.Address))
}
