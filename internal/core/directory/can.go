package directory

import "dmalloc/message"

// CanSnap says whether the cluster's format has snapshots, for those who would send a large one before they learn it.
func CanSnap(d *message.Directory) error {
	if why := lacks(d, "snapshots", withSnapshots); why.Code != message.Done {
		return message.Errorf(why.Code, "%s", why.Text)
	}
	return nil
}

// CanTransact says whether the cluster's format has transactions.
func CanTransact(d *message.Directory) error {
	if why := lacks(d, "transactions", withTransactions); why.Code != message.Done {
		return message.Errorf(why.Code, "%s", why.Text)
	}
	return nil
}

// CanDeduplicate says whether the directory remembers its answers, which a change of it with a key relies on.
func CanDeduplicate(d *message.Directory) error {
	if why := lacks(d, "idempotency keys for this request", withDedup); why.Code != message.Done {
		return message.Errorf(why.Code, "%s", why.Text)
	}
	return nil
}
