# rpmbuild -bb --target x86_64 --buildroot <staging directory> --define 'release_version 0.4.0' --define 'scripts deploy/packages' ...
Name: xylem
Version: %{release_version}
Release: 1
Summary: Reach servers behind firewalls
License: Apache-2.0
Requires: libatomic.so.1()(64bit)
# Disable stripping and other post-processing, which would corrupt the executable.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w6.gzdio
# Keep the build machine and the time of the build out of the package.
%global _buildhost localhost
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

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
