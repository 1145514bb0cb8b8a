// Package hexdump formats a stream of bytes as `hexdump -C` does, in bounded memory. The shell uses it to print binary data.
package hexdump
