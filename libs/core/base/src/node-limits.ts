// Root proxies reject an agent that exceeds these limits, so agents check them when they read their configuration.
export const MAX_NODES_PER_AGENT = 4_096;
export const MAX_PORTS_PER_NODE = 64;
/** Maximum number of subnets and DNS suffixes. Each may have `MAX_PORTS_PER_NODE` port ranges. */
export const MAX_NETWORKS_PER_AGENT = 256;
