# Checks and tests the Prometheus alerts.

# download_promtool unpacks Debian's promtool into ./prometheus. Installing the package would also start a server.
download_promtool() {
	{ apt-get download -qq promtool 2>/dev/null || apt-get download -qq prometheus; } && dpkg-deb -x ./prom*.deb prometheus
}

if ! promtool=$(command -v promtool) && command -v apt-get >/dev/null; then
	(cd "$work" && { download_promtool || { apt-get update -q && download_promtool; }; }) && promtool=$work/prometheus/usr/bin/promtool
fi
if [ -n "$promtool" ]; then
	"$promtool" check rules docs/alerts.yaml
	"$promtool" test rules internal/packaging/alerts_test.yaml
else
	unchecked "the Prometheus alerts" "promtool is not installed"
fi
