package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

// A program shares text with every program that knows its address.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	c, err := client.Dial(ctx, address()) // of any node, such as "127.0.0.1:7000"
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	a, err := c.Malloc(ctx, 100)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.WriteAt(ctx, []byte("hello"), a.Address); err != nil {
		log.Fatal(err)
	}
	text := make([]byte, 5)
	if err := c.ReadAt(ctx, text, a.Address); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", text)
	if err := c.Free(ctx, a.Address); err != nil {
		log.Fatal(err)
	}
	// Output: hello
}

// Dial takes the address of any node. Later calls also work when that node has died.
func ExampleDial() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	c, err := client.Dial(ctx, address()) // such as "127.0.0.1:7000"
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	fmt.Println("connected to node", c.Home())
	// Output: connected to node 0
}

// A cluster with certificates accepts clients whose certificate is from the same authority. `dmalloc certs DIR` and certs.Make
// create them.
func ExampleDialWith() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	mine, err := certs.Load(certificates(), certs.Client) // a directory with ca.crt, client.crt and client.key
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.DialWith(ctx, secureAddress(), client.Options{Certs: mine})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	fmt.Println("connected to node", c.Home(), "as", mine.Role())

	_, err = client.Dial(ctx, secureAddress()) // without a certificate
	fmt.Println(err != nil)
	// Output:
	// connected to node 0 as client
	// true
}

// The code of an error says what to do about it.
func ExampleHeap_Malloc() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 4096)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(a.Size, "bytes")

	_, err = c.Malloc(ctx, 1<<40)
	if errors.Is(err, &message.Error{Code: message.OutOfMemory}) {
		fmt.Println("that is too much")
	}
	// Output:
	// 4096 bytes
	// that is too much
}

// A write is refused as a whole if it does not fit.
func ExampleHeap_WriteAt() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 10)
	if err != nil {
		log.Fatal(err)
	}
	_, err = c.WriteAt(ctx, []byte("0123456789"), a.Address)
	fmt.Println(message.CodeOf(err))
	_, err = c.WriteAt(ctx, []byte("0123456789"), a.Address+5)
	fmt.Println(message.CodeOf(err))
	// Output:
	// ok
	// out_of_bounds
}

// Addresses within an allocation can be read, too. Memory that was never written is zero.
func ExampleHeap_ReadAt() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 8)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.WriteAt(ctx, []byte("heap"), a.Address); err != nil {
		log.Fatal(err)
	}
	p := make([]byte, 4)
	if err := c.ReadAt(ctx, p, a.Address+2); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%q\n", p)
	// Output: "ap\x00\x00"
}

// Programs that share a counter each get a different number.
func ExampleHeap_FetchAdd() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 8)
	if err != nil {
		log.Fatal(err)
	}
	for range 3 {
		n, err := c.FetchAdd(ctx, a.Address, 1)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(n)
	}
	// Output:
	// 0
	// 1
	// 2
}

// A lock: the program that swaps 0 for its own number has it.
func ExampleHeap_CompareAndSwap() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 8)
	if err != nil {
		log.Fatal(err)
	}
	for _, program := range []uint64{7, 8} {
		holder, swapped, err := c.CompareAndSwap(ctx, a.Address, 0, program)
		if err != nil {
			log.Fatal(err)
		}
		if swapped {
			fmt.Println(program, "has the lock")
		} else {
			fmt.Println(program, "waits for", holder)
		}
	}
	// Output:
	// 7 has the lock
	// 8 waits for 7
}

// Registers are numbered cells that need no allocation.
func ExampleHeap_WriteRegister() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	if _, err := c.WriteRegister(ctx, 1, []byte("I am server 1")); err != nil {
		log.Fatal(err)
	}
	r, err := c.ReadRegister(ctx, 1)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", r.Value)

	_, err = c.ReadRegister(ctx, 2)
	fmt.Println(message.CodeOf(err))
	// Output:
	// I am server 1
	// not_written
}

// Under a lease the user's node answers reads from its own memory.
func ExampleHeap_Lease() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 4096)
	if err != nil {
		log.Fatal(err)
	}
	l, err := c.Lease(ctx, a.Address, "r", 20*time.Second)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("node", l.Holder, "has", l.Size, "bytes to read")
	for range 1000 {
		if err := c.ReadAt(ctx, make([]byte, 16), a.Address); err != nil {
			log.Fatal(err)
		}
	}
	if _, err := c.Release(ctx, a.Address); err != nil {
		log.Fatal(err)
	}
	// Output: node 0 has 4096 bytes to read
}

// A job runs where its data is, and only the answer travels.
func ExampleHeap_RunJob() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	a, err := c.Malloc(ctx, 1<<20)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := c.WriteAt(ctx, []byte("one two three\nfour\n"), a.Address); err != nil {
		log.Fatal(err)
	}
	out, err := c.RunJob(ctx, message.JobRequest{
		Job:       "grep",
		Addresses: []message.JobAddress{{Heap: true, Number: uint64(a.Address)}},
		Args:      json.RawMessage(`{"pattern":"t.o"}`),
	})
	if err != nil {
		log.Fatal(err)
	}
	var found struct{ Total int }
	if err := json.Unmarshal(out.Result, &found); err != nil {
		log.Fatal(err)
	}
	fmt.Println(found.Total, "line")
	// Output: 1 line
}

// Status needs no majority: it also says what is wrong with a cluster that has none.
func ExampleHeap_Status() {
	ctx, c := connect() // see the example of Dial
	defer c.Close()
	report, err := c.Status(ctx)
	if err != nil {
		log.Fatal(err)
	}
	if report.State != client.Healthy {
		fmt.Println(report.Verdict)
		fmt.Println("revive one of these sets of nodes:", report.Revive)
	}
	fmt.Println(len(report.Nodes), "node")
	// Output: 1 node
}
