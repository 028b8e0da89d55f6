// `fleetctl doctor`, loaded on demand. facts.ts queries the daemon, diagnose.ts derives problems and fixes from those
// facts without any I/O, and this file prints the results.
import { EXIT_CODE, FleetError, toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { block, unbroken } from '../output/fit.ts'
import type { Tint } from '../output/paint.ts'
import { plain, plural } from '../output/text.ts'
import { bySeverity, type CheckResult, diagnose, type HostFinding } from './diagnose.ts'
import { gather } from './facts.ts'

/** Aligns continuation lines with the text after the severity label ("problem" plus two spaces). */
const INDENT = ' '.repeat(9)

/**
 * Runs the checks. Returns exit code 1 if any finds a problem, and 0 otherwise, even with warnings. If the command
 * itself fails, the error determines the exit code.
 */
export async function run(context: Context): Promise<number> {
  const checked = await gather(context).then(diagnose, (error: unknown) => {
    const failed = toFleetError(error)
    if (context.signal.aborted || failed.detail.absent !== true) throw failed
    return failed
  })
  if (checked instanceof FleetError) {
    show(context, [{ check: 'daemon', findings: [absent(checked)], good: '' }])
    return EXIT_CODE[checked.code]
  }
  show(context, checked)
  return checked.some(({ findings }) => findings.some(({ severity }) => severity === 'problem')) ? 1 : 0
}

/** Builds the sole finding for the case in which no daemon listens on the local socket. */
const absent = ({ message }: FleetError): HostFinding => ({
  severity: 'problem',
  what: message,
  mend: 'Start the daemon. If it stops again, check its log (journalctl -u fleetd).',
  on: 'this host',
  run: 'systemctl start fleetd',
})

function show(context: Context, all: readonly CheckResult[]): void {
  const findings = bySeverity(all)
  const good = all.filter(({ good }) => good !== '').map(({ check, good }) => ({ check, text: good }))
  const pending = all.flatMap(({ check, pending = [] }) => pending.map(text => ({ check, text })))
  const skipped = all.flatMap(({ check, skipped: text }) => (text === undefined ? [] : [{ check, text }]))
  const problems = findings.filter(({ severity }) => severity === 'problem').length
  context.show({ problems, warnings: findings.length - problems, findings, good, pending, skipped }, () => {
    const { paint, width } = context
    const labelled = (tint: Tint, word: string, text: string): string =>
      block(`${paint(tint, word.padEnd(7))}  `, plain(text), width)
    return [
      ...findings.flatMap(({ check, severity, what, mend, on, run }) => [
        labelled(severity === 'problem' ? 'red' : 'yellow', severity, `${check}: ${what}`),
        block(INDENT, plain(mend), width),
        block(INDENT, paint('bold', `${unbroken(`on ${plain(on)}:`)} ${unbroken(plain(run))}`), width),
      ]),
      ...pending.map(({ check, text }) => labelled('cyan', 'pending', `${check}: ${text}`)),
      ...skipped.map(({ check, text }) => labelled('dim', 'skipped', `${check}: ${text}`)),
      ...good.map(({ check, text }) => labelled('green', 'ok', `${check}: ${text}`)),
      problems === 0 && findings.length === 0
        ? pending.length === 0
          ? 'no problems found'
          : 'nothing to fix, but some hosts do not run their target image yet'
        : `${plural(problems, 'problem')}, ${plural(findings.length - problems, 'warning')}`,
    ].join('\n')
  })
}
