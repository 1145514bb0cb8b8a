//go:build unix

package ctlsock

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"

	"dmalloc/message"
)

// HeapEnv is the environment variable that gives the ranks of a parallel program their heap for dm_malloc. That heap has one
// arena, a shared memory object, in each company. The variable lists the address, token and maximum size of each arena, or has
// "!" and the reason why there is no heap. A sparse heap lists only one arena, whose maximum size is message.SparseSize.
const HeapEnv = "DMALLOC_HEAP"

// Heap is the shared heap of the ranks of a parallel program. It is freed once no program maps it, and this process has let go of it
// by calling Release or by exiting.
type Heap struct {
	Value   string // for HeapEnv
	Release func()
}

// NewHeap creates an empty arena in each company that can take one, through the mapd at path. flags is 0, Protected, or
// Protected|Sparse. With Sparse, the heap is instead a single sparse arena. The other arenas
// are then only its accounts, which mapd enlarges to pay for the pages that the ranks touch.
func NewHeap(ctx context.Context, path string, flags uint64) (Heap, error) {
	var job uint64
	if flags&Sparse != 0 {
		job = rand.Uint64() | 1 // never 0
	}
	create := func(company, flags uint64) (Message, error) {
		return Call(ctx, path, Message{Op: NewArena, Args: [6]uint64{company, flags, job}})
	}

	// The first reply has the number of companies.
	first, err := create(0, flags&^Sparse)
	if err != nil {
		return Heap{}, err
	}
	companies := min(first.Args[5], message.MaxCompany) // the last result of NewArena
	isSparse := flags&Sparse != 0

	arenas := make([]Message, companies)
	arenas[0] = first
	var others sync.WaitGroup
	for i := uint64(1); i < companies; i++ {
		others.Go(func() { arenas[i], _ = create(i, flags&^Sparse) }) // the heap does without a company that is full or down
	}
	var sparse Message
	if isSparse {
		sparse, err = create(0, flags)
	}
	others.Wait()

	heap := Heap{Value: describe(arenas)}
	if isSparse {
		heap.Value = describe([]Message{sparse})
	}
	heap.Release = func() {
		sparse.Close()
		for i := range arenas {
			arenas[i].Close()
		}
	}
	if err != nil {
		heap.Release()
		return Heap{}, err
	}
	return heap, nil
}

// describe returns the value for HeapEnv, given the replies to NewArena.
func describe(arenas []Message) string {
	var words []string
	for _, a := range arenas {
		if len(a.FDs) > 0 { // the arena was created; holding its descriptor keeps it from being freed
			address, token := a.Args[0], a.Args[1]
			maxSize := a.Args[4]
			words = append(words, fmt.Sprintf("%x:%x:%x", address, token, maxSize))
		}
	}
	return strings.Join(words, ",")
}

// Shortage waits until the mapd at path finds that a sparse heap has run out of memory, and returns the reason. heap is the value
// of HeapEnv. Shortage returns "" if the heap is not sparse, if mapd cannot be reached, or when ctx ends.
func Shortage(ctx context.Context, path, heap string) string {
	var address, token, maxSize uint64
	_, err := fmt.Sscanf(heap, "%x:%x:%x", &address, &token, &maxSize)
	if err != nil || maxSize != message.SparseSize {
		return ""
	}

	a, err := Call(ctx, path, Message{Op: AwaitShortage, Args: [6]uint64{address, token}})
	if err != nil {
		return ""
	}
	return string(a.Data)
}
