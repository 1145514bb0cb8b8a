// Package exports reads the API of packages from the compiler's export data, for tests that must cover every exported name.
package exports
