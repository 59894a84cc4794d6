/** The size limits of requests, which have no configuration keys. */
export const KIB = 1024;
export const MIB = 1024 * KIB;

/** Large enough for a user with the maximum number of SSH keys and groups. */
export const MAX_USER_BYTES = 256 * KIB;
/** The size limit for stream messages, health checks and reflection requests. */
export const MAX_STREAM_MESSAGE_BYTES = 64 * KIB;
/** The largest request or response, in gRPC as in JSON. It fits a view with the maximum of 100,000 claims. */
export const MAX_MESSAGE_BYTES = 16 * MIB;
