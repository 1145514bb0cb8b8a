# What the packages hold. package.sh builds the files below dist/files and sets the variables.
name: dmalloc
arch: ${ARCH}
version: ${VERSION}
version_schema: none # it is written as packages want it
maintainer: The dmalloc maintainers
section: net
priority: optional
description: |
  A heap that a whole cluster shares
  Every machine of the cluster can allocate a block, write it, read it and free it.
  A block is kept on several machines, so it is still there when one of them dies.
  The shell starts, shows, breaks and heals such a cluster.
contents:
  - {src: "dist/files/bin/dmalloc", dst: /usr/bin/dmalloc}
  - {src: "dist/files/share/man/man1/*", dst: /usr/share/man/man1/}
  - {src: "dist/files/share/man/man7/*", dst: /usr/share/man/man7/}
  - {src: "dist/files/share/bash-completion/completions/dmalloc", dst: /usr/share/bash-completion/completions/dmalloc}
  - {src: "dist/files/share/fish/vendor_completions.d/dmalloc.fish", dst: /usr/share/fish/vendor_completions.d/dmalloc.fish}
  - {src: "dist/files/share/zsh/site-functions/_dmalloc", dst: /usr/share/zsh/vendor-completions/_dmalloc, packager: deb}
  - {src: "dist/files/share/zsh/site-functions/_dmalloc", dst: /usr/share/zsh/site-functions/_dmalloc, packager: rpm}
  - {src: "dist/files/share/dmalloc/grafana.json", dst: /usr/share/dmalloc/grafana.json}
  - {src: "dist/files/share/dmalloc/nginx.conf", dst: /usr/share/dmalloc/nginx.conf}
  - {src: "dist/files/lib/systemd/system/dmalloc.service", dst: /usr/lib/systemd/system/dmalloc.service}
  - {src: "dist/files/etc/dmalloc/node.conf", dst: /etc/dmalloc/node.conf, type: config|noreplace}
scripts:
  postinstall: internal/packaging/installed.sh
  preremove: internal/packaging/removing.sh
  postremove: internal/packaging/removed.sh
overrides:
  deb:
    depends: ["libc6 (>= ${GLIBC})", passwd]
    conflicts: [libdmalloc-dev] # another program of this name, with the same man page
  rpm:
    depends: ["libc.so.6(GLIBC_${GLIBC})(64bit)", /usr/sbin/useradd]
rpm:
  buildhost: localhost # the same on every machine
