# Builds the packages, and installs, uses and removes the one for Debian.
if ! git rev-parse -q --verify HEAD >/dev/null; then
	unchecked "the packages" "they take their version from git, and this is not a checkout"
elif ! can_install; then
	unchecked "the packages" "this needs root on Debian"
else
	./package.sh
	internal/packaging/try.sh dist/*.deb
fi
