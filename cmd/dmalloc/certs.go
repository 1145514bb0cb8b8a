package main

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/internal/cluster"
	"dmalloc/message"
)

// certsCommand makes, renews and lists the certificates of a heap.
func certsCommand() *cobra.Command {
	var hosts []string
	var nodes int
	var renew, show, browser bool
	cmd := &cobra.Command{
		Use:   "certs DIR",
		Short: "make the certificates with which nodes and clients know each other",
		Long: `certs makes an authority for one heap in DIR, and certificates for its nodes, its launcher and its clients.
With --certs DIR, up, shell and bench use TLS for everything, and refuse whoever has no certificate of this
authority. A host needs ca.crt and the two files of each role that runs there, at the same path as here. Keep
ca.key elsewhere: it can make a certificate for anybody.

  dmalloc certs DIR                         for nodes on this machine
  dmalloc certs DIR --hosts alpha,10.0.0.2  for nodes that have these names and addresses
  dmalloc certs DIR --renew                 for another year; running nodes take the new files by themselves
  dmalloc certs DIR --show                  lists the certificates, and until when they are good
  dmalloc certs DIR --browser               writes browser.p12, which browsers import to open the cluster's page`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			given := cmd.Flags().Changed
			if show && (renew || given("hosts") || given("nodes")) {
				return usage("--show only lists certificates: leave out --show, or --renew, --hosts and --nodes")
			}
			if browser && (show || renew || given("hosts") || given("nodes")) {
				return usage("--browser only writes browser.p12 from the certificates in DIR: leave out the other options")
			}
			if given("nodes") && nodes < 1 {
				return usage("--nodes %d: a cluster has at least one node", nodes)
			}
			if browser {
				return forBrowser(args[0])
			}
			err := error(nil)
			switch {
			case show:
			case renew:
				err = certs.Renew(args[0], hosts, nodes) // 0: as many as there are
			default:
				if nodes == 0 {
					nodes = cluster.DefaultNodes
				}
				err = certs.Make(args[0], hosts, nodes)
			}
			var lines []string
			if err == nil {
				lines, err = certs.Describe(args[0])
			}
			for _, line := range lines {
				fmt.Println(line)
			}
			return certsExit(err)
		},
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&hosts, "hosts", nil, "names and addresses of the nodes, besides localhost, 127.0.0.1 and ::1")
	fl.IntVar(&nodes, "nodes", 0, fmt.Sprintf("how many nodes the certificates are for (%d; with --renew, as many as there are)", cluster.DefaultNodes))
	fl.BoolVar(&renew, "renew", false, "make the certificates good for another year, and add those that are missing")
	fl.BoolVar(&show, "show", false, "list the certificates")
	fl.BoolVar(&browser, "browser", false, "write browser.p12 with a client's certificate and key, for browsers")
	return cmd
}

// forBrowser writes what a browser imports, and says how.
func forBrowser(dir string) error {
	path, password, err := certs.Browser(dir)
	if err != nil {
		return certsExit(err)
	}
	fmt.Printf("%s has a client's certificate and its key. Import it in the browser's settings, under certificates, with the password\n\n  %s\n\nand import %s there as an authority for web sites.\n",
		path, password, filepath.Join(dir, "ca.crt"))
	return nil
}

func certsExit(err error) error {
	switch {
	case err == nil:
		return nil
	case message.CodeOf(err) == message.InvalidArgument:
		return exit{exitUsage, err}
	}
	return exit{exitFailed, err}
}

const certsUsage = "use the certificates in this directory, which dmalloc certs makes, for all connections"

// as returns the options to connect in a role, with its certificate from a directory; "" means no certificate.
// The options include the token from the environment.
func as(dir string, role certs.Role) (client.Options, error) {
	if dir == "" {
		return client.Options{Token: environmentToken()}, nil
	}
	c, err := certs.Load(dir, role)
	if err != nil {
		return client.Options{}, exit{exitUsage, fmt.Errorf("--certs: %w", err)}
	}
	return client.Options{Certs: c, Token: environmentToken()}, nil
}
