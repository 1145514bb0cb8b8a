package main

import (
	"context"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/client"
	"dmalloc/internal/cluster"
)

// usualAddress is where node 0 of an interactive launcher listens.
var usualAddress = "127.0.0.1:" + strconv.Itoa(cluster.UsualPort)

// target holds the flags that select a running cluster.
type target struct {
	address, certs string
}

// add registers the flags. fallback describes the default address.
func (t *target) add(fl *pflag.FlagSet, fallback string) {
	fl.StringVar(&t.address, "connect", os.Getenv("DMALLOC_CONNECT"), "HOST:PORT of any node, or several separated by commas (default: "+fallback+")")
	pathVar(fl, &t.certs, "certs", "", certsUsage)
}

// check validates the flags. It uses the address fallback if they select no cluster.
func (t *target) check(_ *cobra.Command, fallback string) error {
	if t.address == "" {
		t.address = fallback
	}
	if t.address == "" {
		return usage("no cluster address: use --connect HOST:PORT or set DMALLOC_CONNECT (`nodes` lists the addresses)")
	}
	return nil
}

func (t *target) attach(ctx context.Context, timeout time.Duration) (*client.Conn, client.Launcher, client.Options, error) {
	return attach(ctx, t.address, t.certs, timeout)
}
