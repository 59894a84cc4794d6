/** A client for S3-compatible object storage, and helpers for files that are stored there in segments. */
export { Bucket } from './s3/bucket.ts';
export type { BucketObject, BucketOptions } from './s3/bucket.ts';
export { issuerProvider } from './s3/credential-issuers.ts';
export type { CredentialIssuer } from './s3/credential-issuers.ts';
export { toCredentials } from './s3/credentials.ts';
export type { BucketCredentials, CredentialProvider } from './s3/credentials.ts';
export { amazonEndpoint, regionOfEndpoint } from './s3/endpoint.ts';
export { BucketError, ObjectConflictError } from './s3/errors.ts';
export { coveringSegments, mapConcurrently } from './s3/segments.ts';
export type { ByteRange } from './s3/segments.ts';
