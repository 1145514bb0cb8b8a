# Package contents. package.sh builds the files under dist/files and sets the variables.
name: dmalloc
arch: ${ARCH}
version: ${VERSION}
version_schema: none # the version is already in package format
maintainer: The dmalloc maintainers
section: net
priority: optional
description: |
  Replicated heap shared by a cluster
  Any machine in the cluster can allocate, write, read and free blocks of memory.
  Each block is replicated with Raft, so it survives the failure of a machine.
  An interactive shell starts and inspects a cluster, and injects and heals faults.
contents:
  - {src: "dist/files/bin/dmalloc", dst: /usr/bin/dmalloc}
  - {src: "dist/files/share/man/man1/*", dst: /usr/share/man/man1/}
  - {src: "dist/files/share/man/man7/*", dst: /usr/share/man/man7/}
  - {src: "dist/files/share/bash-completion/completions/dmalloc", dst: /usr/share/bash-completion/completions/dmalloc}
  - {src: "dist/files/share/fish/vendor_completions.d/dmalloc.fish", dst: /usr/share/fish/vendor_completions.d/dmalloc.fish}
  - {src: "dist/files/share/zsh/site-functions/_dmalloc", dst: /usr/share/zsh/vendor-completions/_dmalloc, packager: deb}
  - {src: "dist/files/share/zsh/site-functions/_dmalloc", dst: /usr/share/zsh/site-functions/_dmalloc, packager: rpm}
  - {src: "dist/files/share/dmalloc/alerts.yaml", dst: /usr/share/dmalloc/alerts.yaml}
  - {src: "dist/files/share/dmalloc/grafana.json", dst: /usr/share/dmalloc/grafana.json}
  - {src: "dist/files/share/dmalloc/nginx.conf", dst: /usr/share/dmalloc/nginx.conf}
  - {src: "dist/files/share/doc/dmalloc/THIRD-PARTY-NOTICES", dst: /usr/share/doc/dmalloc/THIRD-PARTY-NOTICES, packager: deb}
  - {src: "dist/files/share/doc/dmalloc/THIRD-PARTY-NOTICES", dst: /usr/share/doc/dmalloc/THIRD-PARTY-NOTICES, packager: rpm, type: license}
  - {src: "dist/files/share/doc/dmalloc/README.md", dst: /usr/share/doc/dmalloc/README.md}
  - {src: "dist/files/share/doc/dmalloc/docs", dst: /usr/share/doc/dmalloc/docs, type: tree}
  - {src: "dist/files/lib/systemd/system/dmalloc.service", dst: /usr/lib/systemd/system/dmalloc.service}
  - {src: "dist/files/etc/dmalloc/node.conf", dst: /etc/dmalloc/node.conf, type: config|noreplace, file_info: {mode: 0640}}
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
