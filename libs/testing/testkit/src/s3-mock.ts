import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';

/** An S3 error response, or `hang` for no response at all. */
export type S3Fault =
  | 'hang'
  | { readonly status: number; readonly code: string; readonly region?: string; readonly message?: string };

/** Small pages make every test exercise paging. */
const PAGE_SIZE = 5;

/** An in-memory S3 server with one path-style bucket, `xylem`. It checks the access key but not the signature. */
export class S3Mock {
  readonly objects = new Map<string, Buffer>();
  /** The method and key of each request. */
  readonly requests: string[] = [];
  /** A fault that is injected into every request while this field is set. */
  fault: S3Fault | undefined;
  /** Faults to inject into the next requests, one per request, in order. */
  readonly nextFaults: S3Fault[] = [];
  /** Whether to refuse the replacement of an object, as Google Cloud Storage does without the permission to delete. */
  isWriteOnce = false;
  /** Whether to refuse uploads without `If-None-Match`, as Amazon S3 does with a policy on `s3:if-none-match`. */
  requiresCondition = false;
  /** Larger uploads never complete, as on a link that is too slow for them. */
  maxUploadBytes = Infinity;
  /** The least time between two writes to a key. It is one second in R2 and Google Cloud Storage. */
  minWriteIntervalMs = 0;
  /** The algorithm and KMS key, separated by a space, that the bucket policy requires of uploads. */
  requiredEncryption = '';
  readonly #writtenAt = new Map<string, number>();
  credentials = { accessKeyId: 'test-key', secretAccessKey: 'test-secret' };
  readonly #server = createServer((request, response) => {
    this.#serve(request, response).catch(() => response.destroy());
  });

  static async start(): Promise<S3Mock> {
    const mock = new S3Mock();
    await once(mock.#server.listen(0, '127.0.0.1'), 'listening');
    return mock;
  }

  /** Options for a `Bucket` that uses this server. */
  get options() {
    // A listening TCP server always has an AddressInfo.
    const endpoint = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
    return { endpoint, bucket: 'xylem', region: 'us-east-1', credentials: () => this.credentials };
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://s3');
    const key = decodeURIComponent(pathname.slice('/xylem/'.length));
    const body = await buffer(request);
    this.requests.push(`${request.method} ${key}`);
    const fault = this.nextFaults.shift() ?? this.fault ?? this.#check(request, key, body);
    if (fault === 'hang') return;
    if (fault !== undefined) {
      response.writeHead(fault.status, fault.region === undefined ? {} : { 'x-amz-bucket-region': fault.region });
      response.end(`<Error><Code>${fault.code}</Code><Message>${fault.message ?? ''}</Message></Error>`);
    } else if (request.method === 'PUT') {
      this.objects.set(key, body);
      this.#writtenAt.set(key, performance.now());
      response.end();
    } else response.end(key === '' ? this.#list(searchParams) : this.objects.get(key));
  }

  #check({ method, url = '', headers }: IncomingMessage, key: string, body: Buffer): S3Fault | undefined {
    if (!headers.authorization?.includes(`Credential=${this.credentials.accessKeyId}/`))
      return { status: 403, code: 'InvalidAccessKeyId' };
    if (!url.startsWith('/xylem/')) return { status: 404, code: 'NoSuchBucket' };
    if (method === 'PUT' && this.isWriteOnce && this.objects.has(key)) return { status: 403, code: 'AccessDenied' };
    if (method === 'PUT' && performance.now() - (this.#writtenAt.get(key) ?? -Infinity) < this.minWriteIntervalMs)
      return { status: 429, code: 'SlowDown' };
    const encryption = ['', '-aws-kms-key-id'].flatMap((end) => headers[`x-amz-server-side-encryption${end}`] ?? []);
    if (method !== 'PUT' && encryption.length > 0) return { status: 400, code: 'InvalidArgument' };
    if (method === 'PUT' && encryption.join(' ') !== this.requiredEncryption)
      return { status: 403, code: 'AccessDenied' };
    const isConditional = headers['if-none-match'] === '*';
    if (method === 'PUT' && this.requiresCondition && !isConditional) return { status: 403, code: 'AccessDenied' };
    if (method === 'PUT' && isConditional && this.objects.has(key)) return { status: 412, code: 'PreconditionFailed' };
    if (body.length > this.maxUploadBytes) return 'hang';
    if (method === 'PUT') return headers['content-md5'] === md5(body) ? undefined : { status: 400, code: 'BadDigest' };
    return key === '' || this.objects.has(key) ? undefined : { status: 404, code: 'NoSuchKey' };
  }

  #list(query: URLSearchParams): string {
    const prefix = query.get('prefix') ?? '';
    const after = Buffer.from(query.get('continuation-token') ?? '', 'base64').toString();
    const names = [...this.objects.keys()]
      .filter((key) => key.startsWith(prefix))
      .map((key) => (query.has('delimiter') ? key.slice(0, key.indexOf('/', prefix.length) + 1) || key : key));
    const remaining = [...new Set(names)].toSorted().filter((name) => name > after);
    const page = remaining.slice(0, PAGE_SIZE);
    const entries = page.map((name) => {
      const content = this.objects.get(name);
      return content === undefined
        ? `<CommonPrefixes><Prefix>${name}</Prefix></CommonPrefixes>`
        : `<Contents><Key>${name}</Key><ETag>&quot;${md5(content)}&quot;</ETag></Contents>`;
    });
    const token = `<NextContinuationToken>${Buffer.from(page.at(-1) ?? '').toString('base64')}</NextContinuationToken>`;
    const more = remaining.length > PAGE_SIZE ? `<IsTruncated>true</IsTruncated>${token}` : '';
    return `<ListBucketResult>${more}${entries.join('')}</ListBucketResult>`;
  }
}

function md5(content: Buffer): string {
  return createHash('md5').update(content).digest('base64');
}
