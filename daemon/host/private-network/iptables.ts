// A packet has to pass every table, so fleetd's own cannot overrule Docker or ufw, which drop what they do not know.
// One rule in each of their chains accepts the packets that fleetd's table has marked.
import { toFleetError } from '../../../protocol/index.ts'
import { ADMITTED } from './rules.ts'
import { runTool } from './tools.ts'

const RULE = `-m mark --mark ${ADMITTED}/${ADMITTED} -j ACCEPT`

/** Docker moves its own chains to the top of FORWARD, and the user's rules in DOCKER-USER still apply. */
const POSITION_IN: Readonly<Record<string, (rules: readonly string[]) => number>> = {
  INPUT: () => 0,
  FORWARD: rules => rules.indexOf('-j DOCKER-USER') + 1,
  'DOCKER-USER': rules => (rules.at(-1) === '-j RETURN' ? rules.length - 1 : rules.length),
}

export async function acceptAdmitted(isWanted: boolean): Promise<void> {
  const listing = await runTool('iptables', ['-w', '-S']).catch(error => {
    if (toFleetError(error).code !== 'not-found') throw error
    return ''
  })
  const lines = listing.split('\n')
  for (const [chain, positionIn] of Object.entries(POSITION_IN)) {
    const rules = lines.filter(line => line.startsWith(`-A ${chain} `)).map(line => line.slice(chain.length + 4))
    const mayDrop = rules.length > 0 || lines.includes(`-P ${chain} DROP`) || lines.includes(`-N ${chain}`)
    if (rules.includes(RULE) === isWanted || !mayDrop) continue
    const where = isWanted ? ['-I', chain, `${positionIn(rules) + 1}`] : ['-D', chain]
    await runTool('iptables', ['-w', ...where, ...RULE.split(' ')])
  }
}
