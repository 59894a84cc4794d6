# rpmbuild -bb --target x86_64 --buildroot <folder with the files> --define 'release_version 0.1.0' --define 'scripts deploy/packages' ...
Name: xylem
Version: %{release_version}
Release: 1
Summary: Reach servers behind firewalls
License: Apache-2.0
# The executable must stay as it is, to the byte.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

%description
The command xylem, and the services of a root cluster and of leaf clusters.

%files
/usr/bin/xylem
/usr/share/doc/xylem/LICENSE
/usr/share/doc/xylem/THIRD-PARTY-NOTICES
/usr/lib/systemd/system/xylem-*.service
/usr/lib/sysusers.d/xylem.conf
%dir /etc/xylem

%post -f %{scripts}/after-install.sh

%preun -f %{scripts}/before-remove.sh
