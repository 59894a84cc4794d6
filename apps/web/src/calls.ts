import { findOutcomeCheck, reportUnconfirmedChange } from '@xylem/base';
import { sendChange } from './changes.ts';
import { apiRequest } from './session.ts';

/** The part of a generated unary method definition that the web UI needs. */
export interface Method<Request, Response> {
  readonly path: string;
  readonly requestSerialize: (value: Request) => Uint8Array;
  readonly responseDeserialize: (bytes: Buffer) => Response;
}

/** Calls a root proxy method as the signed-in user. Rejects with a RequestFailedError. */
export async function call<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
  // `fetch` needs a body with its own ArrayBuffer.
  const body = new Uint8Array(method.requestSerialize(request));
  const path = `/rpc${method.path}`;
  const isRead = findOutcomeCheck(method.path, request) === undefined;
  const response = await (isRead ? apiRequest('POST', path, body) : sendChange(path, body));
  return reportUnconfirmedChange(decode(method, await response.arrayBuffer()));
}

/** Decodes a response. The generated code accepts any Uint8Array, although its type requires a Buffer. */
export function decode<Response>(method: Method<never, Response>, bytes: ArrayBuffer): Response {
  return method.responseDeserialize(new Uint8Array(bytes) as Buffer);
}
