//go:build long

package main

import (
	"reflect"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/lab/drill"
)

func TestHTTPNodesLeavesOutTheLoopbackOfOtherHosts(t *testing.T) {
	got := httpNodes([]client.Node{
		{ID: 0, Address: "127.0.0.1:7000", HTTP: "127.0.0.1:8000"},
		{ID: 1, Address: "192.0.2.1:7001", HTTP: "127.0.0.1:8001"},
		{ID: 2, Address: "192.0.2.2:7002", HTTP: "[::]:8002"},
		{ID: 3, Address: "192.0.2.3:7003", HTTP: "192.0.2.3:8003"},
		{ID: 4, Address: "192.0.2.4:7004"},
	}, "http")
	want := []drill.HTTPNode{{ID: 0, URL: "http://127.0.0.1:8000"}, {ID: 2, URL: "http://192.0.2.2:8002"}, {ID: 3, URL: "http://192.0.2.3:8003"}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
