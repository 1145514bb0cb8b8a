package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/cluster"
	"dmalloc/message"
)

// shellCommand opens a shell on a cluster that is up.
func shellCommand() *cobra.Command {
	var f sessionFlags
	var address, dir string
	cmd := &cobra.Command{
		Use:   "shell [--connect HOST:PORT]",
		Short: "open a shell on a running cluster",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}
			if address == "" && f.interactive() {
				address = net.JoinHostPort("127.0.0.1", strconv.Itoa(cluster.UsualPort))
			}
			if address == "" {
				return usage("no cluster address: use --connect HOST:PORT or set DMALLOC_CONNECT (`nodes` lists the addresses)")
			}
			c, control, own, err := attach(cmd.Context(), address, dir, f.timeout)
			if err != nil {
				return err
			}
			defer c.Close()
			f.own = own
			return f.run(cmd.Context(), c.Heap, control)
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&address, "connect", os.Getenv("DMALLOC_CONNECT"), "HOST:PORT of any node (default: $DMALLOC_CONNECT, or 127.0.0.1:7000 in an interactive shell)")
	pathVar(cmd.Flags(), &dir, "certs", "", certsUsage)
	return cmd
}

// attach connects a person's command to a cluster, with the certificates in dir if there are any. The launcher is nil where
// there is none.
func attach(ctx context.Context, address, dir string, patience time.Duration) (*client.Conn, client.Launcher, client.Options, error) {
	own, err := as(dir, certs.Client)
	if err != nil {
		return nil, nil, own, err
	}
	ctx, cancel := context.WithTimeout(ctx, max(patience, time.Second))
	defer cancel()
	c, err := connect(ctx, address, own)
	if err != nil {
		return nil, nil, own, unreached(err, dir)
	}
	if c.Control == nil {
		return c, nil, c.Options(), nil
	}
	return c, c.Control, c.Options(), nil
}

// unreached says why there is no cluster, and what to do where certificates are wanted.
func unreached(err error, dir string) error {
	if dir == "" && message.CodeOf(err) == message.Forbidden && !needsToken(err) {
		err = fmt.Errorf("%w; pass the certificates with --certs DIR", err)
	}
	if message.CodeOf(err) == message.InvalidArgument {
		return exit{exitUsage, err}
	}
	return exit{exitNone, err}
}
