import { renewIdentity } from '../joining/enrolment.ts';
import { readIdentityFolder } from '../credentials/identity-folder.ts';

/** Renews the identity in a folder again and again until it is killed. */
const [, , directory = ''] = process.argv;
const { enrol } = readIdentityFolder(directory).facts;
process.send?.('renewing');
for (;;) await renewIdentity(directory, enrol);
