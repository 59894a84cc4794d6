import { status as Status } from '@grpc/grpc-js';
import { descriptors, reflection } from '@xylem/wire/reflection';
import { DescriptorIndex } from './descriptor-index.ts';
import { StatusError } from './errors.ts';

type Answer = NonNullable<reflection.ServerReflectionResponse['messageResponse']>;

const index = new DescriptorIndex(descriptors);

/**
 * Answers a ServerReflectionRequest. Xylem's proto files declare no extensions, so extension queries find none.
 *
 * @param services Sorted full names of the server's services.
 */
export function answerReflection(bytes: Buffer, services: readonly string[]): Buffer {
  const request = decode(bytes);
  const messageResponse = answerTo(request, services);
  const response = { validHost: request.host, originalRequest: request, messageResponse };
  return Buffer.from(reflection.ServerReflectionResponse.encode(response).finish());
}

function decode(bytes: Buffer): reflection.ServerReflectionRequest {
  try {
    return reflection.ServerReflectionRequest.decode(bytes);
  } catch {
    throw new StatusError(Status.INVALID_ARGUMENT, 'malformed ServerReflectionRequest');
  }
}

function answerTo(request: reflection.ServerReflectionRequest, services: readonly string[]): Answer {
  const query = request.messageRequest;
  switch (query?.$case) {
    case 'listServices':
      return {
        $case: 'listServicesResponse',
        value: { service: services.map((name) => ({ name })) },
      };
    case 'fileByFilename':
      return files(index.withImports(query.value), `file not found: ${query.value}`);
    case 'fileContainingSymbol':
      return files(index.withImports(index.fileOfSymbol(query.value)), `symbol not found: ${query.value}`);
    case 'fileContainingExtension':
      return notFound(`${query.value.containingType} has no extensions`);
    case 'allExtensionNumbersOfType':
      if (index.fileOfSymbol(query.value) === undefined) return notFound(`message type not found: ${query.value}`);
      return {
        $case: 'allExtensionNumbersResponse',
        value: { baseTypeName: query.value, extensionNumber: [] },
      };
    case undefined:
      return error(Status.INVALID_ARGUMENT, 'the request contains no query');
  }
}

function files(found: readonly Buffer[], missing: string): Answer {
  if (found.length === 0) return notFound(missing);
  return { $case: 'fileDescriptorResponse', value: { fileDescriptorProto: [...found] } };
}

function notFound(text: string): Answer {
  return error(Status.NOT_FOUND, text);
}

function error(errorCode: number, errorMessage: string): Answer {
  return { $case: 'errorResponse', value: { errorCode, errorMessage } };
}
