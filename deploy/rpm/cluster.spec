# The RPM package, which deploy/rpm/build makes from an unpacked tarball. It behaves like the Debian one.

# The binary is packaged as it is, so that it has the same digest in every kind of package.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global unit /usr/lib/systemd/system/cluster.service

Name: cluster
Version: %{cluster_version}
Release: 1
Summary: Run containers on many Linux hosts as on one
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= 2.34, libgcc, nftables, ca-certificates
Requires(post): shadow-utils, coreutils

%description
One daemon runs on each host. Managers agree on the desired state, agents run
the containers, and services are kept running, scaled and healed.

%install
cd "%{unpacked}"
install -D -m755 cluster %{buildroot}/usr/bin/cluster
install -D -m644 cluster.service %{buildroot}%{unit}
install -D -m644 -t %{buildroot}/usr/share/licenses/cluster LICENSE NOTICE
install -D -m644 -t %{buildroot}/usr/share/man/man1 man/*.1
install -D -m644 completions/bash %{buildroot}/usr/share/bash-completion/completions/cluster
install -D -m644 completions/zsh %{buildroot}/usr/share/zsh/site-functions/_cluster
install -D -m644 completions/fish %{buildroot}/usr/share/fish/vendor_completions.d/cluster.fish

%files
%defattr(-,root,root)
/usr/bin/cluster
%{unit}
%license /usr/share/licenses/cluster
%doc /usr/share/man/man1/*
/usr/share/bash-completion/completions/cluster
/usr/share/zsh/site-functions/_cluster
/usr/share/fish/vendor_completions.d/cluster.fish

%post
getent group cluster >/dev/null || groupadd --system cluster
# A unit from a setup over ssh would hide the package's. One that an administrator has edited stays.
written=/etc/systemd/system/cluster.service
if [ -f $written ]; then
  for digest in "$(sha256sum <%{unit} | cut -c1-64)" %{earlier_units}; do
    if [ "$(sha256sum <$written | cut -c1-64)" = "$digest" ]; then
      rm -f $written /etc/systemd/system/multi-user.target.wants/cluster.service
      break
    fi
  done
fi
if [ "$1" = 1 ]; then systemctl --quiet enable cluster.service || true; fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  if [ "$1" = 1 ]; then systemctl restart cluster.service; else systemctl try-restart cluster.service; fi || true
fi

%preun
# Containers end with the package, because nothing would supervise them. An upgrade keeps them.
if [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then systemctl stop cluster.service || true; fi
  systemctl --quiet disable cluster.service || true
  /usr/bin/cluster halt || true
fi

%postun
if [ "$1" = 0 ]; then
  if [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi
  if [ -e /var/lib/cluster/identity.json ]; then
    echo "This host is still a node of its cluster. To remove it, run this on a manager: cluster node rm --force $(uname -n)"
  fi
  if [ -d /var/lib/cluster ]; then echo "Volumes, images and state were kept in /var/lib/cluster."; fi
fi
