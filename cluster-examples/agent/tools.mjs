/**
 * @typedef {{ tool: string, order: string }} Call
 * @typedef {{ question?: string, use: (context: { idempotencyKey: string }) => string | Promise<string> }} Tool
 */

/**
 * Returns the tool for a call of the model. If it has a `question`, a person must approve it first.
 * @param {Call} call
 * @returns {Tool}
 */
export function toolFor({ tool, order }) {
  switch (tool) {
    case 'lookUp':
      return {
        use() {
          console.log(`Looked up order ${order}`);
          return `Order ${order}: a teapot for 12.50 euros, delivered on Monday`;
        },
      };
    case 'refund':
      return {
        question: `Refund order ${order}?`,
        // A crash in the middle of this function repeats it, so pass the key to your payment provider.
        use({ idempotencyKey }) {
          console.log(`Refunded order ${order} with the key ${idempotencyKey}`);
          return `Refunded order ${order}`;
        },
      };
    default:
      return { use: () => `There is no tool named ${tool}` };
  }
}
