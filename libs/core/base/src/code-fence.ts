/** A line that is copied along with an example from a web page or a chat. */
export const CODE_FENCE = /^(?:```|~~~)/m;
export const CODE_FENCE_PROBLEM = 'the line is a Markdown code fence; remove both fences, and any text outside them';
