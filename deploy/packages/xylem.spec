# rpmbuild -bb --target x86_64 --buildroot <staging directory> --define 'release_version 0.4.0' --define 'scripts deploy/packages' ...
Name: xylem
Version: %{release_version}
Release: 1
Summary: Reach servers behind firewalls
License: Apache-2.0
# Disable stripping and other post-processing, which would corrupt the executable.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio

%description
The xylem CLI, registry, root proxy and leaf agent.

%files
/usr/bin/xylem
/usr/share/doc/xylem/LICENSE
/usr/share/doc/xylem/THIRD-PARTY-NOTICES
/usr/lib/systemd/system/xylem-*.service
/usr/lib/systemd/system/xylem-*.socket
/usr/lib/sysusers.d/xylem.conf
%dir /etc/xylem

%post -f %{scripts}/after-install.sh

%preun -f %{scripts}/before-remove.sh
