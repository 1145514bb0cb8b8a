# Installs, uses and removes the Debian package.
build_packages
internal/packaging/try.sh dist/*.deb
