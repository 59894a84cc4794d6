import { errorMessage, toPrintableAscii } from '@xylem/base';
import { childText, parseXmlRoot } from './xml.ts';

/** A request to a bucket failed. The message states the cause and the remedy. */
export class BucketError extends Error {
  /** The S3 error code, such as `NoSuchKey`. Empty if the server sent none. */
  readonly code: string;
  /** Whether the same request may succeed if it is repeated. */
  readonly isTransient: boolean;

  constructor(message: string, code = '', isTransient = false) {
    super(message);
    this.name = 'BucketError';
    this.code = code;
    this.isTransient = isTransient;
  }
}

const REMEDIES: readonly (readonly [codes: RegExp, remedy: string])[] = [
  [/^NoSuchBucket$/, 'create the bucket or correct storage.bucket'],
  [/^(InvalidAccessKeyId|SignatureDoesNotMatch|ExpiredToken|InvalidToken)$/, 'check the storage credentials'],
  [/^AccessDenied$/, 'allow s3:PutObject, s3:GetObject and s3:ListBucket for these credentials'],
  [/^RequestTimeTooSkewed$/, "correct this machine's clock"],
  [/Quota|StorageFull|Insufficient/, 'free space in the bucket or raise its quota'],
  [/Redirect$|^AuthorizationHeaderMalformed$/, 'correct storage.region and storage.endpoint'],
];
/** S3 sends these codes with a 4xx status, although a retry can succeed. */
const TRANSIENT_CODES = /^(RequestTimeout|OperationAborted|ConditionalRequestConflict|BadDigest)$/;

/** Returns the error for an unsuccessful response. `action` is a phrase such as "write to bucket logs". */
export function responseError(action: string, { status, headers }: Response, body: Buffer): BucketError {
  const root = parseXmlRoot(body);
  const code = toPrintableAscii(childText(root, 'Code'), 64);
  const message = toPrintableAscii(childText(root, 'Message'), 160).replace(/\.$/, '');
  const region = toPrintableAscii(headers.get('x-amz-bucket-region') ?? childText(root, 'Region'), 64);
  const isWrongRegion = region !== '' && (status === 301 || code === 'AuthorizationHeaderMalformed');
  const remedy = isWrongRegion
    ? `set storage.region to ${region}`
    : (REMEDIES.find(([codes]) => codes.test(code))?.[1] ?? "check the storage service's status and free space");
  const cause = [`HTTP ${status}`, code, message && `(${message})`].filter((part) => part !== '').join(' ');
  const isTransient = [408, 429, 500, 502, 503, 504].includes(status) || TRANSIENT_CODES.test(code);
  return new BucketError(`cannot ${action}: ${cause}; ${remedy}`, code, isTransient);
}

/** Returns the error for a request that received no complete response. */
export function networkError(action: string, error: unknown): BucketError {
  const cause = error instanceof TypeError && error.cause !== undefined ? error.cause : error;
  const detail = errorMessage(cause instanceof AggregateError ? cause.errors[0] : cause);
  return new BucketError(`cannot ${action}: ${detail}; check storage.endpoint and the network`, '', true);
}

/** The bucket refuses to replace an object that has other content than the upload. */
export class ObjectConflictError extends BucketError {
  constructor(url: string) {
    super(
      `cannot write ${url}: it already exists with other content and cannot be replaced; find out what wrote it, then remove it or change storage.prefix`,
    );
    this.name = 'ObjectConflictError';
  }
}
