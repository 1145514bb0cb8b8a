package disk

// faultFS is a fileSystem that calls the hooks of a FaultInjector before it creates, writes or syncs a file.
type faultFS struct {
	fileSystem
	disk FaultInjector
}

func (d faultFS) Create(path string) (file, error) {
	if err := d.disk.BeforeWrite(0); err != nil {
		return nil, err
	}
	f, err := d.fileSystem.Create(path)
	if err != nil {
		return nil, err
	}
	return faultFile{f, d.disk}, nil
}

func (d faultFS) Open(path string) (file, error) {
	f, err := d.fileSystem.Open(path)
	if err != nil {
		return nil, err
	}
	return faultFile{f, d.disk}, nil
}

func (d faultFS) SyncDir(dir string) error {
	if err := d.disk.BeforeSync(); err != nil {
		return err
	}
	return d.fileSystem.SyncDir(dir)
}

// faultFile is a file that a faultFS has opened.
type faultFile struct {
	file
	disk FaultInjector
}

func (f faultFile) WriteAt(b []byte, offset int64) (int, error) {
	if err := f.disk.BeforeWrite(len(b)); err != nil {
		return 0, err
	}
	return f.file.WriteAt(b, offset)
}

func (f faultFile) Sync() error {
	if err := f.disk.BeforeSync(); err != nil {
		return err
	}
	return f.file.Sync()
}
