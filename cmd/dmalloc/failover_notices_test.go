package main

import (
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

func TestDescribeFailover(t *testing.T) {
	for want, f := range map[string]client.Failover{
		"": {},
		"node 2 leads the directory after 0.43 s; no new leader of company 3 was seen (run `status` for details)": {
			TookOver: []client.Successor{{Company: 0, Node: 2, GapMS: 431}}, WithoutLeader: []message.CompanyID{3}},
		"node 1 leads company 1 after 0.00 s; node 1 leads company 2 after 0.00 s; node 1 leads company 3 after 0.00 s; node 1 leads company 4 after 0.00 s; 2 more companies (run `leaders` to list them)": {
			TookOver: []client.Successor{{Company: 1, Node: 1}, {Company: 2, Node: 1}, {Company: 3, Node: 1}, {Company: 4, Node: 1}, {Company: 5, Node: 1}, {Company: 6, Node: 1}}},
	} {
		if got := describeFailover(f); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
