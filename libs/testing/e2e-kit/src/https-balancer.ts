import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { join } from 'node:path';
import { createServer } from 'node:tls';
import type { Server } from 'node:tls';
import { readHostPort } from '@xylem/net';

/** Writes a self-signed certificate for 127.0.0.1 and its key, and returns their paths. */
export function writeLoopbackCertificate(directory: string): { readonly cert: string; readonly key: string } {
  const [cert, key] = [join(directory, 'balancer.pem'), join(directory, 'balancer.key')];
  const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Balancer -addext'.split(' ');
  execFileSync('openssl', [...request, 'subjectAltName=IP:127.0.0.1', '-out', cert, '-keyout', key], {
    stdio: 'ignore',
  });
  return { cert, key };
}

const LOGIN_PAGE = 'HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nContent-Length: 16\r\n\r\n<h1>Sign in</h1>';

/** A load balancer that terminates TLS and forwards plain HTTP, and that can misbehave as real ones do. */
export class FaultyHttpsBalancer {
  fault: 'none' | 'login-page' | 'strip-upgrade' = 'none';
  /** Path of the certificate that clients must trust. */
  readonly certificate: string;
  readonly #server: Server;
  readonly #open = new Set<Socket>();

  /** @param backend Address of a plain HTTP listener, as host:port. */
  constructor(directory: string, backend: string) {
    const { cert, key } = writeLoopbackCertificate(directory);
    this.certificate = cert;
    this.#server = createServer({ cert: readFileSync(cert), key: readFileSync(key) }, (client) => {
      this.#track(client).once('data', (head: Buffer) => {
        if (this.fault === 'login-page') return void client.end(LOGIN_PAGE);
        const upstream = this.#track(connect(readHostPort(backend)));
        const isStripping = this.fault === 'strip-upgrade';
        upstream.write(isStripping ? head.toString().replaceAll(/^(?:upgrade|connection):.*\r\n/gim, '') : head);
        client.pipe(upstream).pipe(client);
        client.once('close', () => upstream.destroy());
      });
    });
  }

  /** Starts listening and resolves with the address. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Closes every connection without notice, as a proxy does that limits their lifetime. */
  cutConnections(): void {
    for (const socket of this.#open) socket.destroy();
  }

  close(): void {
    this.#server.close();
    this.cutConnections();
  }

  #track(socket: Socket): Socket {
    this.#open.add(socket);
    return socket.on('error', () => undefined).once('close', () => this.#open.delete(socket));
  }
}
