/** Connects to the server and logs in, for users and for the administrator alike. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { TLSSocket, checkServerIdentity, connect, createSecureContext } from 'node:tls';
import type { SecureContext } from 'node:tls';
import { errorMessage } from '@xylem/base';
import type { DatabaseServer } from '../types.ts';
import {
  CANCEL_REQUEST,
  SSL_REQUEST,
  ServerError,
  encodeMessage,
  notPostgres,
  parseErrorFields,
  readBytes,
  readMessage,
} from './messages.ts';
import { ScramExchange } from './scram.ts';

const AUTHENTICATION = { ok: 0, cleartext: 3, md5: 5, sasl: 10, saslContinue: 11, saslFinal: 12 } as const;
const CANNOT_CONNECT_NOW = '57P03';
const STARTUP_RETRIES = 30;
const STARTUP_RETRY_MS = 1_000;
const MAX_GREETING_BYTES = 1024 * 1024;

export interface Login {
  readonly version: number;
  readonly user: string;
  readonly password: string;
  readonly database: string;
  /** The other startup parameters, encoded. */
  readonly settings: Buffer;
}

export interface Backend {
  readonly socket: Socket;
  /** The server's messages during the login, except its authentication challenges. */
  readonly greeting: Buffer;
  /** The process ID and the secret that cancel a statement. */
  readonly cancelKey: Buffer | undefined;
}

export class Connector {
  readonly #server: DatabaseServer;
  #secureContext: SecureContext | undefined;

  constructor(server: DatabaseServer) {
    this.#server = server;
  }

  /** Connects and logs in. Retries while the server reports that it is starting up. */
  async logIn(login: Login, signal: AbortSignal, retries: number = STARTUP_RETRIES): Promise<Backend> {
    const socket = await this.#open(signal);
    try {
      socket.write(
        encodeMessage('', login.version, 'user', login.user, 'database', login.database, login.settings, ''),
      );
      return await readGreeting(socket, login, signal);
    } catch (error) {
      socket.destroy();
      if (retries === 0 || !(error instanceof ServerError) || error.code !== CANNOT_CONNECT_NOW) throw error;
    }
    await sleep(STARTUP_RETRY_MS, undefined, { signal });
    return this.logIn(login, signal, retries - 1);
  }

  /**
   * Sends a CancelRequest. Resolves only when the server has processed the request, so that a late request cannot
   * cancel the client's next statement.
   */
  async cancel(key: Buffer, signal: AbortSignal): Promise<void> {
    const socket = await this.#open(signal);
    socket.write(encodeMessage('', CANCEL_REQUEST, key));
    // The server's only answer is to close or reset the connection.
    await readBytes(socket, 1, signal).catch(() => undefined);
    socket.destroy();
  }

  async #open(signal: AbortSignal): Promise<Socket> {
    const { tls } = this.#server;
    const socket = (await this.#server.connect()).setNoDelay().on('error', () => undefined);
    try {
      signal.throwIfAborted();
      if (tls === undefined) return socket;
      await requestTls(socket, signal);
      this.#secureContext ??= createSecureContext(tls.ca.length === 0 ? {} : { ca: [...tls.ca] });
      const secure = connect({
        socket,
        secureContext: this.#secureContext,
        ...(isIP(tls.serverName) === 0 && { servername: tls.serverName }),
        rejectUnauthorized: tls.verify !== 'none',
        checkServerIdentity: (_, peer) =>
          tls.verify === 'full' ? checkServerIdentity(tls.serverName, peer) : undefined,
      }).on('error', () => undefined);
      await once(secure, 'secureConnect', { signal }).catch((cause: unknown) => {
        // Cut the message at the semicolon, after which Node suggests a command-line flag that the agent does not have.
        const [problem] = errorMessage(cause).split(';');
        throw new Error(`TLS failed: ${problem}; check the database's caFile and serverName`, { cause });
      });
      return secure;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }
}

/** Whether the connection uses TLS or a Unix socket (which has no port), so that a plain password may be sent. */
export function isPrivate(socket: Socket): boolean {
  return socket instanceof TLSSocket || socket.localPort === undefined;
}

async function requestTls(socket: Socket, signal: AbortSignal): Promise<void> {
  socket.write(encodeMessage('', SSL_REQUEST));
  const answer = (await readBytes(socket, 1, signal)).toString('latin1');
  if (answer === 'N')
    throw new Error("the server does not offer TLS; turn it on there, or set the database's tls to off");
  // The text of this error is not authenticated, so it is not shown.
  if (answer === 'E') throw new Error('the server reported an error before TLS started; see its log');
  if (answer !== 'S' || socket.readableLength > 0) throw notPostgres();
}

/** Reads up to ReadyForQuery, because the server reports a disabled account only after AuthenticationOk. */
async function readGreeting(socket: Socket, login: Login, signal: AbortSignal): Promise<Backend> {
  const authentication = new Authentication(socket, login);
  const messages: Buffer[] = [];
  let cancelKey: Buffer | undefined;
  for (let bytes = 0; bytes < MAX_GREETING_BYTES;) {
    const { type, body } = await readMessage(socket, signal);
    bytes += 5 + body.length;
    if (type === 'E') throw new ServerError(parseErrorFields(body));
    if (!(authentication.isDone ? 'SKNZv' : 'RNv').includes(type)) break;
    if (type === 'R') await authentication.answer(body);
    if (type !== 'R' || authentication.isDone) messages.push(encodeMessage(type, body));
    if (type === 'K' && body.length >= 8) cancelKey = Buffer.from(body);
    if (type === 'Z') return { socket, greeting: Buffer.concat(messages), cancelKey };
  }
  throw notPostgres();
}

class Authentication {
  isDone = false;
  readonly #socket: Socket;
  readonly #login: Login;
  #scram: ScramExchange | undefined;

  constructor(socket: Socket, login: Login) {
    this.#socket = socket;
    this.#login = login;
  }

  async answer(request: Buffer): Promise<void> {
    if (request.length < 4) throw notPostgres();
    const method = request.readInt32BE();
    const data = request.subarray(4);
    if (method === AUTHENTICATION.ok) {
      if (this.#scram?.isServerVerified === false)
        throw new Error('the server did not prove that it knows the password');
      this.isDone = true;
    } else if (this.#scram === undefined) this.#socket.write(this.#begin(method, data));
    else if (method === AUTHENTICATION.saslContinue)
      this.#socket.write(encodeMessage('p', await this.#scram.answer(data.toString(), this.#login.password)));
    else if (method === AUTHENTICATION.saslFinal) this.#scram.verify(data);
    else throw notPostgres();
  }

  #begin(method: number, data: Buffer): Buffer {
    const { user, password } = this.#login;
    const secure = this.#socket instanceof TLSSocket ? this.#socket : undefined;
    switch (method) {
      case AUTHENTICATION.sasl: {
        this.#scram = new ScramExchange(data.toString().split('\0'), secure?.getPeerX509Certificate());
        const { mechanism, firstMessage } = this.#scram;
        return encodeMessage('p', mechanism, firstMessage.length, firstMessage);
      }
      case AUTHENTICATION.md5:
        return encodeMessage(
          'p',
          `md5${hash('md5', Buffer.concat([Buffer.from(hash('md5', password + user)), data]))}`,
        );
      case AUTHENTICATION.cleartext:
        if (isPrivate(this.#socket)) return encodeMessage('p', password);
        throw new Error(
          'the server asks for a cleartext password without TLS; turn TLS on, or use scram-sha-256 in pg_hba.conf',
        );
      default:
        throw new Error(
          `the server asks for the unsupported authentication method ${method}; use scram-sha-256 in pg_hba.conf`,
        );
    }
  }
}
