package sim

// event is a scheduled action. Events with the same time run in the order in which they were scheduled.
type event struct {
	at  int64
	seq uint64
	do  func()
}

func (h *event) before(o *event) bool {
	return h.at < o.at || h.at == o.at && h.seq < o.seq
}

// eventQueue is a 4-ary min-heap, which is shallower and therefore faster than a binary one.
type eventQueue []event

func (q *eventQueue) push(h event) {
	a := append(*q, h)
	i := len(a) - 1
	for i > 0 {
		up := (i - 1) / 4
		if !h.before(&a[up]) {
			break
		}
		a[i] = a[up]
		i = up
	}
	a[i] = h
	*q = a
}

func (q *eventQueue) pop() event {
	a := *q
	top := a[0]
	n := len(a) - 1
	last := a[n]
	a[n] = event{}
	a = a[:n]
	*q = a
	if n == 0 {
		return top
	}
	i := 0
	for {
		first := 4*i + 1
		if first >= n {
			break
		}
		smallest := first
		for j := first + 1; j < min(first+4, n); j++ {
			if a[j].before(&a[smallest]) {
				smallest = j
			}
		}
		if !a[smallest].before(&last) {
			break
		}
		a[i] = a[smallest]
		i = smallest
	}
	a[i] = last
	return top
}
