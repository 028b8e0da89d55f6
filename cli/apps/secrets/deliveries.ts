import type { SecretDelivery } from '../../../protocol/index.ts'
import { plain } from '../../output/text.ts'

type Outcome = SecretDelivery['outcome']
/** For each outcome that is worth a line, the line about the hosts that had it. */
export type Wording = { readonly [O in Outcome]?: (names: string, hosts: readonly string[]) => string }

export function deliveryLines(deliveries: readonly SecretDelivery[], wording: Wording): string[] {
  const grouped = Object.entries(wording).flatMap(([outcome, line]) => {
    const hosts = deliveries.filter(each => each.outcome === outcome).map(({ name }) => name)
    return hosts.length === 0 ? [] : [line(hosts.join(', '), hosts)]
  })
  const failed = deliveries
    .filter(({ outcome }) => outcome === 'failed')
    .map(({ name, reason }) => `failed on ${name}, which will retry by itself: ${reason}`)
  return [...grouped, ...failed].map(line => `  ${plain(line)}`)
}
