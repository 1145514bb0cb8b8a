package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

// shellCommand opens a shell on a running cluster.
func shellCommand() *cobra.Command {
	var f sessionFlags
	var where target
	cmd := &cobra.Command{
		Use:   "shell [--connect HOST:PORT | --data DIR]",
		Short: "open a shell on a running cluster",
		Long: `Open a shell on a running cluster. Exiting the shell leaves the cluster running.

With --data, the shell uses the addresses, certificates and token file of the launcher that runs in that directory.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.check(); err != nil {
				return err
			}

			// If the user names no cluster, an interactive shell tries the default address, and a script looks for the user's own cluster.
			fallback := ""
			if f.interactive() {
				fallback = defaultAddress
			} else if err := where.discover(cmd); err != nil {
				return err
			}
			if err := where.check(cmd, fallback); err != nil {
				return err
			}

			c, control, opts, err := where.attach(cmd.Context(), f.timeout)
			if err != nil {
				return err
			}
			defer c.Close()
			f.opts = opts
			f.tokenFile = where.tokenFile
			return f.run(cmd.Context(), c.Heap, control)
		},
	}
	f.add(cmd)
	where.add(cmd.Flags(), "$DMALLOC_CONNECT, or "+defaultAddress+" in an interactive shell, or your only cluster on this machine in a script")
	return cmd
}

// attach connects a command to a cluster, using the certificates in dir if it is set. It returns the connection, the cluster's
// launcher or nil if it has none, and the options for further connections.
func attach(
	ctx context.Context,
	address, dir string,
	timeout time.Duration,
) (*client.Conn, client.Launcher, client.Options, error) {
	opts, err := clientOptions(dir, certs.Client)
	if err != nil {
		return nil, nil, opts, err
	}
	return attachAs(ctx, address, dir, opts, timeout)
}

// attachAs connects to a cluster with credentials that are already loaded into opts. dir serves only to word an error. It returns the
// connection, the launcher or nil, and the options for further connections.
func attachAs(
	ctx context.Context,
	address, dir string,
	opts client.Options,
	timeout time.Duration,
) (*client.Conn, client.Launcher, client.Options, error) {
	ctx, cancel := context.WithTimeout(ctx, max(timeout, time.Second))
	defer cancel()

	c, err := connect(ctx, address, opts)
	if err != nil {
		return nil, nil, opts, connectExit(err, dir)
	}
	if c.Control == nil { // the cluster has no launcher; returning the nil pointer would make an interface that is not nil
		return c, nil, c.Options(), nil
	}
	return c, c.Control, c.Options(), nil
}

// connectExit maps a connection error to an exit status, and adds a hint if the cluster requires certificates. dir is the value of
// --certs.
func connectExit(err error, dir string) error {
	needsCertificates := dir == "" && message.CodeOf(err) == message.Forbidden && !needsToken(err)
	if needsCertificates {
		err = fmt.Errorf("%w; pass the certificates with --certs DIR", err)
	}
	if message.CodeOf(err) == message.InvalidArgument {
		return exit{exitUsage, err}
	}
	return exit{exitNoCluster, err}
}
