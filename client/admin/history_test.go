package admin

import (
	"reflect"
	"testing"

	"dmalloc/message"
)

func TestFailoverFromHistory(t *testing.T) {
	elections := []message.Tenure{
		{Company: 0, Term: 1, Leader: 2, FromMS: 10, ToMS: 50}, {Company: 0, Term: 2, Leader: 1, FromMS: 60, ToMS: 100}, {Company: 0, Term: 3, Leader: 0, FromMS: 140, GapMS: 40},
		{Company: 1, Term: 1, Leader: 1, FromMS: 10, ToMS: 50}, {Company: 1, Term: 2, Leader: 2, FromMS: 60}, // lost before it died
		{Company: 2, Term: 1, Leader: 1, FromMS: 10, ToMS: 100},                                     // nobody yet
		{Company: 3, Term: 1, Leader: 0, FromMS: 10}, {Company: 3, Term: 2, Leader: 1, FromMS: 200}, // after it was back
	}
	want := Failover{TookOver: []Successor{{0, 0, 40, 3}}, WithoutLeader: []message.CompanyID{2}}
	if got := failoverFromHistory(elections, 1, 100); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
