import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { follow } from '../../rollouts/follow.ts'
import type { Signer } from '../../trust/signer.ts'
import type { Operation } from './change-set.ts'
import { showDomains } from './domains.ts'
import { exportRelease } from './export.ts'
import { addIngress } from './ingress.ts'
import { publish } from './release.ts'
import { announce, appReport } from './report.ts'
import { rollOut } from './roll-out.ts'

interface Executor {
  readonly context: Context
  readonly signer: Signer
  /** Deploys another file. Returns the exit code. */
  deployFile(path: string): Promise<number>
}

/** Runs operations in order until one fails. Returns the exit code. */
export async function execute(executor: Executor, operations: readonly Operation[]): Promise<number> {
  for (const operation of operations) {
    const code = await run(executor, operation)
    if (code !== 0) return code
  }
  return 0
}

async function run({ context, signer, deployFile }: Executor, operation: Operation): Promise<number> {
  switch (operation.type) {
    case 'report':
      context.show(operation.output.json, () => operation.output.lines.map(plain).join('\n'))
      return 0
    case 'publish':
      await publish(context, signer, operation.source.measured, operation.manifest)
      // A rollout can take hours, and the source's temporary files can be large.
      await operation.source.close()
      return 0
    case 'roll-out':
      return rollOut(context, signer, operation.rollout)
    case 'follow': {
      const { group, app, generation } = operation
      return follow(context, { group, app, generation, untilPaused: true, report: appReport(context, app, 'deploy') })
    }
    case 'add-ingress':
      announce(
        context,
        `group ${operation.group} has no ingress yet, so this deploy adds one, with Caddy from ${operation.caddy}`,
      )
      return addIngress(operation, deployFile)
    case 'show-domains':
      await showDomains(context, operation.app, operation.group)
      return 0
    case 'export':
      return exportRelease(context, signer, operation.release, operation.file)
  }
}
