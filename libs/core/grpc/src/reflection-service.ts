import type { MethodBinding } from './types.ts';
import { handleStream } from './handlers.ts';

/** The reflection API versions that are served. Both use the same messages, but older clients support only v1alpha. */
const VERSIONS = ['grpc.reflection.v1.ServerReflection', 'grpc.reflection.v1alpha.ServerReflection'];

const unchanged = (bytes: Buffer): Buffer => bytes;

/** @param served Full names of the server's other services. */
export function reflectionBindings(served: Iterable<string>): readonly MethodBinding[] {
  const names = [...served, ...VERSIONS].toSorted();
  return VERSIONS.map((service) => reflectionBinding(service, names));
}

function reflectionBinding(service: string, names: readonly string[]): MethodBinding {
  const method = {
    path: `/${service}/ServerReflectionInfo`,
    requestStream: true,
    responseStream: true,
    requestSerialize: unchanged,
    requestDeserialize: unchanged,
    responseSerialize: unchanged,
    responseDeserialize: unchanged,
  };
  return handleStream<Buffer, Buffer>(method, async (stream) => {
    // Imported lazily, because the descriptors are large and reflection is rarely used.
    const { answerReflection } = await import('./reflection.ts');
    for await (const request of stream) {
      stream.send(answerReflection(request, names));
      await stream.drained();
    }
  });
}
