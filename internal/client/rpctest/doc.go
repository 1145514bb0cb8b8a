// Package rpctest connects a real rpc.Client to nodes that a test plays.
package rpctest
