import { EXEC_ORDER, FleetError, RUN_ORDER, type RunOrder } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { printableJson } from '../status/logs.ts'
import { type OrderOptions, signAndSend, type Verb } from './order.ts'
import { runSession } from './session.ts'

const VERBS = {
  run: { kind: RUN_ORDER, needs: 'runsJobs', type: 'start', place: '' },
  exec: { kind: EXEC_ORDER, needs: 'runsExec', type: 'start-exec', place: 'the running instance of ' },
} as const

/** Returns the action that runs a one-off command on one of the app's hosts, and exits with the command's code. */
export const oneOffCommand =
  (name: keyof typeof VERBS) =>
  async (context: Context, app: string | undefined, command: string[], options: OrderOptions & { tty: boolean }) => {
    const { approve, sign, tty } = options
    if (approve === undefined ? app === undefined || command.length === 0 : app !== undefined || sign !== undefined)
      throw new FleetError(
        'bad-input',
        `expected "fleetctl ${name} APP -- COMMAND...", or "fleetctl ${name} --approve FILE"`,
      )
    const { kind, needs, type, place } = VERBS[name]
    const verb: Verb<RunOrder> = {
      name,
      kind,
      needs,
      worksWhileStopped: name === 'run',
      describe: (order, release, host) =>
        `${plain(`run in ${place}${release.name}:${release.version}`)} on ${host}: ${printableJson(order.command)}`,
      send: (key, order) => runSession(context, key, order, tty, type),
    }
    return signAndSend(context, verb, approve ?? { app: app!, complete: order => ({ ...order, command }) }, options)
  }
