/** Reads the definitions in proto/ with their comments, which the generated descriptors lack. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';

import { createFileRegistry, fromBinary } from '@bufbuild/protobuf';
import type { DescField, DescMessage, DescMethod } from '@bufbuild/protobuf';
import { FileDescriptorSetSchema } from '@bufbuild/protobuf/wkt';

/** Field numbers in google/protobuf/descriptor.proto, of which the path of a comment is made. */
const [MESSAGES, SERVICES, MEMBERS] = [4, 6, 2];

/** Returns a function that finds a method by its path, `/package.Service/Method`. */
export function readMethods(root: string): (path: string) => DescMethod {
  const image = execFileSync(
    join(root, 'node_modules/.bin/buf'),
    ['build', 'proto', '--as-file-descriptor-set', '-o', '-'],
    { cwd: root, maxBuffer: 64 * 1024 * 1024, timeout: 120_000 },
  );
  const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, image));
  return (path) => {
    const [, service = '', name] = path.split('/');
    const method = registry.getService(service)?.methods.find((each) => each.name === name);
    if (method === undefined) throw new Error(`proto/ does not define ${path}`);
    return method;
  };
}

/** Returns the comment above a definition as one line, or undefined if there is none. */
export function findComment(definition: DescMethod | DescMessage | DescField): string | undefined {
  const { file } = definition.kind === 'message' ? definition : definition.parent;
  const path =
    definition.kind === 'rpc'
      ? [SERVICES, file.services.indexOf(definition.parent), MEMBERS, definition.parent.methods.indexOf(definition)]
      : definition.kind === 'field'
        ? [MESSAGES, file.messages.indexOf(definition.parent), MEMBERS, definition.parent.fields.indexOf(definition)]
        : [MESSAGES, file.messages.indexOf(definition)];
  const location = file.proto.sourceCodeInfo?.location.find((each) => each.path.join() === path.join());
  return location?.leadingComments.replaceAll(/\s+/g, ' ').trim() || undefined;
}
