package main

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/cmd/internal/flags"
	"dmalloc/internal/daemon"
	"dmalloc/internal/launcher"
	"dmalloc/internal/launcher/background"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/message"
)

// defaultAddress is where node 0 of an interactive launcher listens.
var defaultAddress = "127.0.0.1:" + strconv.Itoa(launcher.DefaultPort)

// target holds the flags that select a running cluster.
type target struct {
	address, data, certs string

	ownCerts   bool   // --certs was given, and not taken from the environment; check sets it
	tokenFile  string // of the cluster in data; attach sets it
	discovered string // the ID of the cluster that discover has chosen
}

// add registers the flags. fallback describes the default address.
func (t *target) add(fl *pflag.FlagSet, fallback string) {
	fl.StringVar(&t.address, "connect", "", "HOST:PORT of any node, or several separated by commas (default: "+fallback+")")
	flags.PathVar(fl, &t.data, "data", "", "connect to the cluster that is running in this data directory")
	flags.PathVar(fl, &t.certs, "certs", "", certsUsage)
}

// check validates the flags. It uses the address fallback if they select no cluster.
func (t *target) check(cmd *cobra.Command, fallback string) error {
	t.ownCerts = cmd.Flags().Changed("certs")
	t.address = cmp.Or(t.address, fallback)
	switch {
	case t.data != "" && cmd.Flags().Changed("connect"):
		return usage("--data cannot be combined with --connect; use one of them")
	case t.data == "" && t.address == "":
		return usage("no cluster address: use --connect HOST:PORT or --data DIR, or set DMALLOC_CONNECT (`nodes` lists the addresses)")
	}
	return nil
}

// discover selects the user's only cluster on this machine. `dmalloc shell` calls it before check, when it runs a script. It
// does nothing if the user has named a cluster.
//
// A script must not fall back on the default address, because anybody's cluster may have that address, and a script asks for no
// confirmation.
func (t *target) discover(cmd *cobra.Command) error {
	// An empty value, as from --connect "$UNSET", was meant to name a particular cluster.
	_, inEnvironment := os.LookupEnv(variableOf("connect"))
	if inEnvironment || cmd.Flags().Changed("connect") || cmd.Flags().Changed("data") {
		return nil
	}

	// Look for this user's nodes by their control sockets. The loop leaves the last cluster in t, which is used only if it is the
	// only one.
	clusters := ctlsock.Clusters()
	var choices []string
	for _, id := range slices.Sorted(maps.Keys(clusters)) {
		t.discovered = id
		t.address = strings.Join(clusters[id], ",")
		first, _, _ := strings.Cut(t.address, ",")
		choices = append(choices, id+" at "+cmp.Or(first, "an unknown address"))
	}

	switch {
	case len(choices) == 0:
		return usage("no cluster address, and no cluster of yours was found on this machine: start one with `dmalloc up`, use --connect HOST:PORT or --data DIR, or set DMALLOC_CONNECT")
	case len(choices) > 1:
		return usage("no cluster address, and you have %d clusters on this machine (%s): choose one with --connect HOST:PORT or --data DIR",
			len(choices), strings.Join(choices, ", "))
	case t.address != "":
		tell("dmalloc: using your local cluster %s", choices[0])
	}
	// t.address is still empty if the only cluster's nodes are too old to publish their addresses. check then reports that there
	// is no address.
	return nil
}

// attach connects to the cluster. It returns the connection, the cluster's launcher or nil, and the options for further
// connections. With --data, it takes the addresses and the credentials from what the data directory records.
func (t *target) attach(ctx context.Context, timeout time.Duration) (*client.Conn, client.Launcher, client.Options, error) {
	if t.data == "" {
		c, control, opts, err := attach(ctx, t.address, t.certs, timeout)
		if err == nil && t.discovered != "" {
			err = expectCluster(ctx, c, t.discovered, "cluster "+t.discovered, timeout)
		}
		return c, control, opts, err
	}

	r, standalone, err := lookUpCluster(t.data) // r has the cluster's ID and addresses, and where its credentials are
	if err != nil {
		return nil, nil, client.Options{}, err
	}

	// Use the launcher's certificates unless --certs was given, because DMALLOC_CERTS may be meant for another cluster. A
	// standalone node does not record its certificates, so there DMALLOC_CERTS applies too.
	dir := r.Certs
	if t.ownCerts || standalone {
		dir = cmp.Or(t.certs, dir)
	}
	opts, err := clientOptions(dir, certs.Client)
	if err != nil {
		return nil, nil, opts, err
	}
	// An unreadable token file is not an error: a local node admits its own Unix user without a token.
	if _, token, err := readTokens(r.TokenFile); err == nil {
		opts.Token = cmp.Or(opts.Token, token)
		t.tokenFile = r.TokenFile
	}

	c, control, opts, err := attachAs(ctx, strings.Join(r.Addresses, ","), dir, opts, timeout)
	if err == nil {
		err = expectCluster(ctx, c, r.Cluster, "the cluster in "+t.data, timeout)
	}
	return c, control, opts, err
}

// expectCluster checks that c leads to the cluster with this ID, because another cluster may have taken the address of a node that
// is down. Otherwise it closes c and returns an error, in which name describes the expected cluster.
func expectCluster(ctx context.Context, c *client.Conn, id, name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	d, _ := c.Directory(ctx) // on failure, d is the one from connecting
	if d.Settings.Cluster != id {
		_ = c.Close()
		return exit{exitNoCluster, message.Errorf(message.Unavailable,
			"an address of %s now belongs to cluster %s; use --connect with the address of a running node",
			name, d.Settings.Cluster)}
	}
	return nil
}

// lookUpCluster finds the nodes of the cluster in the data directory of a launcher or of a standalone node.
func lookUpCluster(dir string) (r background.Record, standalone bool, err error) {
	r, err = background.Find(dir)
	if errors.Is(err, background.ErrNotRunning) {
		r.Cluster, r.Addresses, standalone = daemon.StoredCluster(dir)
		if !standalone {
			return r, false, exit{exitNoCluster, explainNotRunning(dir)}
		}
		err = nil
	}

	if err == nil && len(r.Addresses) == 0 {
		err = message.Errorf(message.Unavailable, "%s records no node addresses; use --connect HOST:PORT", dir)
	}
	if err != nil {
		return r, false, exit{exitNoCluster, err}
	}
	return r, standalone, nil
}

// explainNotRunning returns the error for a data directory in which neither a launcher nor a standalone node was found.
func explainNotRunning(dir string) error {
	if err := checkStopped(dir); err != nil {
		return message.Errorf(message.Unavailable, "%v", err)
	}
	start := "dmalloc up --detach --data " + shellWord(dir)
	if launcher.HasRemoteHosts(dir) {
		start += " --hostfile FILE"
	}
	return message.Errorf(message.Unavailable, "%s; start it with `%s`", describeStopped(dir), start)
}
