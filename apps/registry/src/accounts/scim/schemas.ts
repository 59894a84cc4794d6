/** The attributes of users and groups (RFC 7643), from which both the discovery documents and the parsers derive. */

export interface Attribute {
  readonly name: string;
  readonly description: string;
  /** Default `string`. */
  readonly type?: 'boolean' | 'complex' | 'dateTime' | 'reference';
  readonly multiValued?: boolean;
  readonly required?: boolean;
  readonly caseExact?: boolean;
  readonly uniqueness?: 'server';
  readonly mutability?: 'immutable';
  readonly referenceTypes?: readonly string[];
  readonly subAttributes?: readonly Attribute[];
}

export interface ResourceType {
  readonly name: 'User' | 'Group';
  readonly endpoint: string;
  readonly schema: string;
  /** The first attribute holds the resource's name. */
  readonly attributes: readonly [Attribute, ...Attribute[]];
  /** Standard attributes that clients send by default and that are not stored, in lower case. */
  readonly ignored: ReadonlySet<string>;
}

const CORE = 'urn:ietf:params:scim:schemas:core:2.0';
export const MAX_RESULTS = 200;

export const EXTERNAL_ID: Attribute = { name: 'externalId', description: "The provider's ID.", caseExact: true };

export const USER: ResourceType = {
  name: 'User',
  endpoint: 'Users',
  schema: `${CORE}:User`,
  attributes: [
    { name: 'userName', description: 'The name at the identity provider.', required: true, uniqueness: 'server' },
    { name: 'active', description: 'False disables the Xylem user.', type: 'boolean', required: true },
    { name: 'displayName', description: 'The name to display.' },
    {
      name: 'name',
      description: 'The parts of the name.',
      type: 'complex',
      subAttributes: [
        { name: 'formatted', description: 'The full name.' },
        { name: 'givenName', description: 'The given name.' },
        { name: 'familyName', description: 'The family name.' },
      ],
    },
    {
      name: 'emails',
      description: 'Email addresses. The primary one may be the name of the Xylem user.',
      type: 'complex',
      multiValued: true,
      subAttributes: [
        { name: 'value', description: 'The address.' },
        { name: 'type', description: 'A label, such as work.' },
        { name: 'primary', description: 'Whether this is the preferred address.', type: 'boolean' },
      ],
    },
  ],
  ignored: new Set(
    `nickname profileurl title usertype preferredlanguage locale timezone password phonenumbers ims photos addresses
     groups entitlements roles x509certificates manager`.split(/\s+/),
  ),
};

export const GROUP: ResourceType = {
  name: 'Group',
  endpoint: 'Groups',
  schema: `${CORE}:Group`,
  attributes: [
    { name: 'displayName', description: 'The name. Groups with different externalIds may share it.', required: true },
    {
      name: 'members',
      description: 'Removing a member withdraws the group from that user. Adding a member grants nothing.',
      type: 'complex',
      multiValued: true,
      subAttributes: [
        { name: 'value', description: 'The id of a user.', mutability: 'immutable' },
        {
          name: '$ref',
          description: 'The URI of the user.',
          type: 'reference',
          referenceTypes: ['User'],
          mutability: 'immutable',
        },
      ],
    },
  ],
  ignored: new Set(['description']),
};

/** Attribute names are case-insensitive. */
export function findAttribute(attributes: readonly Attribute[] | undefined, name: string): Attribute | undefined {
  return attributes?.find((attribute) => attribute.name.toLowerCase() === name.toLowerCase());
}

/** Removes the URN of the resource's own schema from the start of an attribute path. */
export function stripSchema({ schema }: ResourceType, path: string): string {
  return path.toLowerCase().startsWith(`${schema.toLowerCase()}:`) ? path.slice(schema.length + 1) : path;
}

/** The documents under `/ResourceTypes` and `/Schemas`. `base` is the URL of `/scim/v2`. */
export function describeTypes(endpoint: 'ResourceTypes' | 'Schemas', base: string): { readonly id: string }[] {
  return [USER, GROUP].map(({ name, schema, attributes, endpoint: own }) => {
    const [id, resourceType] = endpoint === 'Schemas' ? [schema, 'Schema'] : [name, 'ResourceType'];
    return {
      schemas: [`${CORE}:${resourceType}`],
      id,
      name,
      description: name,
      ...(endpoint === 'Schemas' ? { attributes: attributes.map(describeAttribute) } : { endpoint: `/${own}`, schema }),
      meta: { resourceType, location: `${base}/${endpoint}/${id}` },
    };
  });
}

function describeAttribute({ subAttributes, ...attribute }: Attribute): object {
  return {
    type: 'string',
    multiValued: false,
    required: false,
    caseExact: false,
    mutability: 'readWrite',
    returned: 'default',
    uniqueness: 'none',
    ...attribute,
    subAttributes: subAttributes?.map(describeAttribute),
  };
}

export function describeProvider(base: string): object {
  return {
    schemas: [`${CORE}:ServiceProviderConfig`],
    patch: { supported: true },
    bulk: { supported: false, maxOperations: 0, maxPayloadSize: 0 },
    filter: { supported: true, maxResults: MAX_RESULTS },
    changePassword: { supported: false },
    sort: { supported: false },
    etag: { supported: false },
    authenticationSchemes: [
      { type: 'oauthbearertoken', name: 'Bearer token', description: 'Create one with: xylem users scim add' },
    ],
    meta: { resourceType: 'ServiceProviderConfig', location: `${base}/ServiceProviderConfig` },
  };
}
