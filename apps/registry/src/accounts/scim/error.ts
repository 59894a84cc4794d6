/** The values of `scimType` in RFC 7644, section 3.12. */
type ScimErrorType =
  | 'invalidFilter'
  | 'invalidPath'
  | 'invalidSyntax'
  | 'invalidValue'
  | 'mutability'
  | 'noTarget'
  | 'uniqueness';

/** An error that SCIM clients receive with a `scimType`. */
export class ScimError extends Error {
  override readonly name = 'ScimError';
  readonly scimType: ScimErrorType;
  readonly status: number;

  constructor(scimType: ScimErrorType, detail: string) {
    super(detail);
    this.scimType = scimType;
    this.status = scimType === 'uniqueness' ? 409 : 400;
  }
}
