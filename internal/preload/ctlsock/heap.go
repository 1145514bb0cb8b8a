//go:build unix

package ctlsock

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"dmalloc/message"
)

// HeapEnv is the environment variable that gives the ranks of a parallel program their heap for dm_malloc. It lists the address,
// token and maximum size of each arena, or has "!" and the reason why there is no heap.
const HeapEnv = "DMALLOC_HEAP"

// NewHeap creates an empty arena in each company that can take one, through the mapd at path. It returns the value for HeapEnv. The
// arenas are freed when release has been called or this process has exited, and no program maps them.
func NewHeap(ctx context.Context, path string) (value string, release func(), err error) {
	var arenas [message.MaxCompany]Message
	create := func(i uint64) (err error) {
		arenas[i], err = Call(ctx, path, Message{Op: NewArena, Args: [6]uint64{i}})
		return err
	}
	if err := create(0); err != nil {
		return "", nil, err
	}
	var others sync.WaitGroup
	for i := uint64(1); i < min(arenas[0].Args[5], message.MaxCompany); i++ {
		others.Go(func() { _ = create(i) }) // the heap does without a company that is full or down
	}
	others.Wait()
	var words []string
	for _, a := range arenas {
		if len(a.FDs) > 0 {
			words = append(words, fmt.Sprintf("%x:%x:%x", a.Args[0], a.Args[1], a.Args[4]))
		}
	}
	return strings.Join(words, ","), func() {
		for i := range arenas {
			arenas[i].Close()
		}
	}, nil
}
