package copy_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
)

// A shop keeps its list in a file, and keeps working while it is offline.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	heap := connect(ctx) // or copy.HTTP([]string{"http://127.0.0.1:8000"}, "")

	c, err := copy.Open(ctx, file("shop.copy"), heap, copy.Options{Event: func(e copy.Event) {
		if e.Kind == copy.Changed {
			show(e.Name) // others have changed it
		}
	}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	err = c.Edit("todo/groceries", func(d *client.Document) *client.Document {
		return d.InsertID(copy.Entry(map[string]string{"text": "milk"}))
	})
	if err != nil {
		log.Fatal(err)
	}
	d, err := c.Document("todo/groceries") // also without a connection
	if err != nil {
		log.Fatal(err)
	}
	for _, e := range d.Entries {
		var item struct{ Text string }
		if err := json.Unmarshal(e.Body, &item); err != nil {
			log.Fatal(err)
		}
		fmt.Println(item.Text)
	}
	if err := c.Sync(ctx); err != nil { // waits until a majority has it
		log.Fatal(err)
	}
	fmt.Println(len(c.Pending()), "documents wait")
	// Output:
	// milk
	// 0 documents wait
}

var directory string

// The example needs a cluster with the namespace todo. TestClientExamples in internal/integration starts one, and runs the example.
func address() string { return os.Getenv("DMALLOC_EXAMPLE_NODE") }

func TestMain(m *testing.M) {
	flag.Parse()
	if skip := flag.Lookup("test.skip").Value; address() == "" {
		_ = skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")) // any string is valid
	}
	var err error
	if directory, err = os.MkdirTemp("", "dmalloc-copy-"); err != nil {
		log.Fatal(err)
	}
	code := m.Run()
	_ = os.RemoveAll(directory)
	os.Exit(code)
}

func file(name string) string { return filepath.Join(directory, name) }

func show(string) {}

func connect(ctx context.Context) *client.Heap {
	c, err := client.Dial(ctx, address())
	if err != nil {
		log.Fatal(err)
	}
	return c.Heap
}
