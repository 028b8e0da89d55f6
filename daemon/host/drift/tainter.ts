import type { Logger } from 'pino'
import { FleetError, type Millis, millis, type NodeOrder, type Statement } from '../../../protocol/index.ts'
import { type Taint, withTaint } from '../../../rollout/index.ts'
import type { AuditWriter } from '../../cluster/audit/index.ts'
import type { DriverHealth, DriverSlots, DriverSteps } from '../drivers/index.ts'

const MAX_HOTFIX_MS = 7 * 86_400_000

/** A layer of this host, as the drift monitor sees it. */
export interface MonitoredLayer {
  readonly name: string
  readonly driver: DriverSlots & DriverHealth & Pick<DriverSteps, 'surge' | 'overlap'>
  labelOf(): string | null
  /** Called when the slot's taints change. */
  tainted(): void
}

/** Flags installed images (slots) for reinstallation, and records each such taint in the audit log. */
export interface Tainter {
  taint(slot: MonitoredLayer, added: Omit<Taint, 'at'>): Promise<void>
  /** Applies an operator's taint or hotfix order to the `chosen` layers, which must not be empty. */
  apply(order: Statement<NodeOrder>, chosen: readonly MonitoredLayer[]): Promise<void>
}

export interface TainterInit {
  readonly note: AuditWriter
  /** The trusted clock, which decides when a hotfix expires. */
  readonly latest: () => Millis
  readonly log: Logger
}

export function createTainter({ note, latest, log }: TainterInit): Tainter {
  const taint = async (slot: MonitoredLayer, added: Omit<Taint, 'at'>): Promise<void> => {
    const before = slot.driver.current().taints.find(({ why }) => why === added.why)
    if (before?.reason === added.reason && before.due === added.due) return
    await slot.driver.changeTaints(taints => withTaint(taints, { ...added, at: latest() }))
    log.warn({ layer: slot.name, why: added.why }, `layer ${slot.name} is tainted: ${added.reason}`)
    note({
      kind: added.why === 'drift' || added.why === 'hotfix' ? added.why : 'taint',
      subject: slot.name,
      by: added.by,
      text: added.reason,
      detail: { layer: slot.name, why: added.why, state: 'on', image: slot.driver.current().digest ?? '' },
    })
    slot.tainted()
  }

  return {
    taint,
    async apply({ body, signers }, chosen) {
      const by = signers.join(' ')
      const [slot] = chosen as [MonitoredLayer]
      switch (body.act) {
        case 'taint':
          for (const each of chosen) await taint(each, { why: 'manual', reason: body.reason, by, due: millis(0) })
          break
        case 'hotfix':
          assertHotfixTime(body.until, latest())
          // Taint first, so that a crash cannot leave the slot writable and untainted.
          await taint(slot, { why: 'hotfix', reason: body.reason, by, due: body.until })
          await slot.driver.open()
          break
        case 'extend':
        case 'clear': {
          const open = slot.driver.current().taints.find(({ why }) => why === 'hotfix')
          if (open === undefined)
            throw new FleetError('not-found', `layer ${slot.name} has no hotfix to extend or clear`)
          if (body.act === 'extend') assertHotfixTime(body.until, latest())
          const due = body.act === 'clear' ? latest() : body.until
          const why = body.reason === '' ? open.reason : body.reason
          await taint(slot, { why: 'hotfix', reason: why, by, due })
          break
        }
        default:
          throw new FleetError('refused', `unsupported action ${body.act}: expected a taint or hotfix order`)
      }
    },
  }
}

function assertHotfixTime(until: Millis, now: Millis): void {
  if (until <= now)
    throw new FleetError(
      'refused',
      "cannot start or extend the hotfix: its end time is in the past according to this host's clock",
    )
  if (until - now > MAX_HOTFIX_MS)
    throw new FleetError(
      'refused',
      'a hotfix lasts seven days at most; build an image for changes that must last longer',
    )
}
