package launcher

// Temporary reports whether Close deletes the cluster's data, because it has no data directory.
func (l *Launcher) Temporary() bool { return l.store.dir == "" }
