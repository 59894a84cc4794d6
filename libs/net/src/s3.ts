/** A client for S3-compatible object storage, and helpers for files that are stored there in segments. */
export { Bucket } from './s3/bucket.ts';
export type { BucketCredentials, BucketObject, BucketOptions } from './s3/bucket.ts';
export { BucketError, ObjectConflictError } from './s3/errors.ts';
export { coveringSegments, mapConcurrently } from './s3/segments.ts';
export type { ByteRange } from './s3/segments.ts';
