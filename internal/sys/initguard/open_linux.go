package initguard

// oPath is O_PATH, which package syscall lacks. It opens a directory without the permission to read it.
const oPath = 0x200000
