import type { NodeDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'

export function shutdownHandlers({ node }: { readonly node: Pick<NodeDeps, 'shutDown'> }) {
  return {
    // A shutdown is not cancelled when its caller goes away.
    'POST /v1/shutdown': async (_request, update) => ({ problems: await node.shutDown(step => void update({ step })) }),
  } satisfies Partial<ApiHandlers>
}
