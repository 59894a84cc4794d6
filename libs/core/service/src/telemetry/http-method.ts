import { readKnownHttpMethods } from './config.ts';
import { ATTRIBUTE } from './names.ts';
import type { Attributes, CallSpanName } from './tracing.ts';

const STANDARD_METHODS = 'CONNECT,DELETE,GET,HEAD,OPTIONS,PATCH,POST,PUT,QUERY,TRACE';
const MAX_METHOD_CHARACTERS = 32;

/** Returns the span name and attributes that OpenTelemetry's conventions give an HTTP method. */
export function describeHttpMethod(
  method: string,
  knownMethods = readKnownHttpMethods() ?? STANDARD_METHODS,
): { readonly name: CallSpanName; readonly attributes: Attributes } {
  if (knownMethods.split(',').some((known) => known.trim() === method))
    return { name: method as CallSpanName, attributes: { [ATTRIBUTE.httpMethod]: method } };
  const original = method.slice(0, MAX_METHOD_CHARACTERS);
  return { name: 'HTTP', attributes: { [ATTRIBUTE.httpMethod]: '_OTHER', [ATTRIBUTE.httpOriginalMethod]: original } };
}
