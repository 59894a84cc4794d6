/** The paths that the packages' systemd units use. They differ from those of `xylem server` and `xylem join`. */

/** Holds `registry.yaml`, `root-proxy.yaml` and `leaf-agent.yaml`. */
export const PACKAGED_CONFIG_DIRECTORY = '/etc/xylem';
export const PACKAGED_REGISTRY_CONFIG = '/etc/xylem/registry.yaml';
export const PACKAGED_ADMIN_DIRECTORY = '/var/lib/xylem-registry/admin';
