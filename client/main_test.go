package client_test

import (
	"context"
	"flag"
	"log"
	"os"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
)

// The examples need two clusters, one of them with certificates. TestClientExamples in internal/integration starts those, and runs
// the examples.
func address() string       { return os.Getenv("DMALLOC_EXAMPLE_NODE") }
func secureAddress() string { return os.Getenv("DMALLOC_EXAMPLE_SECURE_NODE") }
func certificates() string  { return os.Getenv("DMALLOC_EXAMPLE_CERTS") }

func TestMain(m *testing.M) {
	flag.Parse()
	if skip := flag.Lookup("test.skip").Value; address() == "" {
		_ = skip.Set(strings.TrimSuffix("^Example|"+skip.String(), "|")) // any string is valid
	}
	m.Run()
}

// connect does for the other examples what the example of Dial shows.
func connect() (context.Context, *client.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	time.AfterFunc(time.Minute, cancel)
	c, err := client.Dial(ctx, address())
	if err != nil {
		log.Fatal(err)
	}
	return ctx, c
}
