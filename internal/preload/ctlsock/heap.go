//go:build unix

package ctlsock

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"dmalloc/message"
)

// HeapEnv is the environment variable that gives the ranks of a parallel program their heap for dm_malloc. That heap has one
// arena, a shared memory object, in each company. The variable lists the address, token and maximum size of each arena, or has
// "!" and the reason why there is no heap.
const HeapEnv = "DMALLOC_HEAP"

// Heap is the shared heap of the ranks of a parallel program. It is freed once no program maps it, and this process has let go of it
// by calling Release or by exiting.
type Heap struct {
	Value     string // for HeapEnv
	Protected bool   // every node protects it from other programs; an older mapd or data format cannot guarantee that
	Release   func()
}

// NewHeap creates an empty arena in each company that can take one, through the mapd at path. flags is 0 or Protected.
func NewHeap(ctx context.Context, path string, flags uint64) (Heap, error) {
	var arenas [message.MaxCompany]Message
	create := func(i uint64) (err error) {
		arenas[i], err = Call(ctx, path, Message{Op: NewArena, Args: [6]uint64{i, flags}})
		return err
	}

	// The first reply has the number of companies.
	if err := create(0); err != nil {
		return Heap{}, err
	}
	companies := min(arenas[0].Args[5], message.MaxCompany) // the last result of NewArena
	var others sync.WaitGroup
	for i := uint64(1); i < companies; i++ {
		others.Go(func() { _ = create(i) }) // the heap does without a company that is full or down
	}
	others.Wait()

	var words []string
	for _, a := range arenas {
		if len(a.FDs) > 0 { // the arena was created; holding its descriptor keeps it from being freed
			address, token := a.Args[0], a.Args[1]
			maxSize := a.Args[4]
			words = append(words, fmt.Sprintf("%x:%x:%x", address, token, maxSize))
		}
	}
	release := func() {
		for i := range arenas {
			arenas[i].Close()
		}
	}
	// mapd confirms the flag Protected with one byte of data.
	return Heap{Value: strings.Join(words, ","), Protected: len(arenas[0].Data) > 0, Release: release}, nil
}
