import * as z from 'zod'
import { FleetError, fields, type NodeId, type Plan, type Statement, toFleetError } from '../../../protocol/index.ts'
import { defineRpc, message, type Rpc } from '../../network/rpc/define.ts'
import { LongRequests } from '../long-requests.ts'
import type { DataParts } from '../parts.ts'

const requestSchema = z.object({ app: fields.label, generation: fields.counter })

/** Has hosts do a step of a rollout. Any member may ask, so the step must follow from the plan and the ledger alone. */
export class PlanRequests {
  /** The answer says whether the step has ended. */
  private readonly rpc: Rpc<z.infer<typeof requestSchema>, boolean>

  constructor(
    private readonly parts: DataParts,
    service: string,
    step: (plan: Statement<Plan>) => Promise<void>,
  ) {
    const { context, operations, peers } = parts
    const running = new LongRequests<true>()
    this.rpc = defineRpc(service, { request: message(requestSchema), response: message(z.boolean()) })
    peers.serve(this.rpc, async ({ app, generation }) => {
      const plan = await context.ledger.activePlan(app, generation, context.signal)
      if (plan === undefined) throw new FleetError('conflict', `it knows of no rollout ${generation} of ${app}`)
      return (await running.join(plan.id, () => operations.own(step(plan)).then(() => true))) === true
    })
  }

  async ask(hosts: readonly NodeId[], { body }: Statement<Plan>, signal: AbortSignal): Promise<void> {
    const { context, peers } = this.parts
    const askOne = async (node: NodeId): Promise<void> => {
      try {
        while (!(await peers.ask(node, this.rpc, { app: body.layer, generation: body.generation }, signal)))
          signal.throwIfAborted()
      } catch (error) {
        const { code, message } = toFleetError(error)
        throw new FleetError(code, `${context.node.directory.find(node)?.name ?? node}: ${message}`)
      }
    }
    await Promise.all([...new Set(hosts)].map(askOne))
  }
}
