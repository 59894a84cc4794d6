/** Range of xylem.tunnel.v1 protocol versions that this agent supports. */
export const PROTOCOL_VERSIONS = { min: 1, max: 2 } as const;
