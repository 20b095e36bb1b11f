# The deb and rpm packages. release/package.go sets the variables. Modes are explicit so that the umask cannot change the result.
name: skiff
version: ${VERSION}
arch: ${ARCH}
section: net
maintainer: The Skiff authors
license: Apache-2.0
description: |-
  Kafka-compatible cluster with its own Raft quorum
  Contains the quorum node, the broker and the command-line tool.
rpm:
  buildhost: localhost
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [/usr/sbin/useradd]
scripts:
  postinstall: linux/postinstall.sh
  preremove: linux/preremove.sh
  postremove: linux/postremove.sh
contents:
  - {src: "${BINARY}", dst: /usr/bin/skiff, expand: true, file_info: {mode: 0755}}
  - {dst: /etc/skiff, type: dir, file_info: {mode: 0755}}
  - {src: "${GENERATED}/*.yaml", dst: /etc/skiff/, type: config|noreplace, expand: true, file_info: &readable {mode: 0644}}
  - {src: linux/*.service, dst: /usr/lib/systemd/system/, file_info: *readable}
  - {src: "${GENERATED}/*.1.gz", dst: /usr/share/man/man1/, expand: true, file_info: *readable}
  - {src: "${GENERATED}/completion.bash", dst: /usr/share/bash-completion/completions/skiff, expand: true, file_info: *readable}
  - {src: "${GENERATED}/completion.fish", dst: /usr/share/fish/vendor_completions.d/skiff.fish, expand: true, file_info: *readable}
  - {src: "${GENERATED}/completion.zsh", dst: /usr/share/zsh/vendor-completions/_skiff, packager: deb, expand: true, file_info: *readable}
  - {src: "${GENERATED}/completion.zsh", dst: /usr/share/zsh/site-functions/_skiff, packager: rpm, expand: true, file_info: *readable}
  - {src: ../LICENSE, dst: /usr/share/doc/skiff/copyright, file_info: *readable}
  - {src: "${GENERATED}/THIRD_PARTY_LICENSES", dst: /usr/share/doc/skiff/, expand: true, file_info: *readable}
