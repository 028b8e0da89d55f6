import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  capabilitiesOf,
  type HostUsage,
  isReachable,
  MAX_USAGE_HOSTS,
  type USAGE_ROUTES,
  type UsageView,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { ServerDeps } from '../deps.ts'
import type { Handlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

const CONCURRENCY = 64
const ANSWER_WITHIN_MS = 6_000

type Missing = UsageView['missing'][number]

export function usageHandlers({ cluster, host }: ServerDeps): Handlers<keyof typeof USAGE_ROUTES> {
  const { list } = memberFinder(cluster)
  return {
    async 'GET /v1/usage'({ query: { group, app = null, stack = null, history } }, signal) {
      const question = { app, stack, history: history === 'true' }
      const isFiltered = app !== null || stack !== null
      // The name of a stack's app starts with that of the stack.
      const mayMatch = ({ layer }: MemberSnapshot['layers'][number]): boolean =>
        layer === (app ?? layer) && (stack === null || layer.startsWith(`${stack}-`))
      const members = list()
        .filter(each => each.status !== 'left' && each.group === (group ?? each.group))
        .filter(({ layers }) => !isFiltered || layers.some(mayMatch))
        .sort((a, b) => a.group.localeCompare(b.group) || a.name.localeCompare(b.name, 'en', { numeric: true }))
      const asked = members.slice(0, MAX_USAGE_HOSTS[question.history ? 'withHistory' : 'current'])

      const ask = async (member: MemberSnapshot): Promise<HostUsage | Missing> => {
        const who = { node: member.id, name: member.name, group: member.group }
        if (!isReachable(member)) return { ...who, why: 'down' }
        if (!capabilitiesOf(member).reportsUsage) return { ...who, why: 'too-old' }
        return host.usage.ask(member.id, question, timeLimit(ANSWER_WITHIN_MS, signal)).then(
          report => ({ ...who, ...report }),
          () => ({ ...who, why: 'silent' }),
        )
      }
      const answers = await pLimit(CONCURRENCY).map(asked, ask)
      return {
        hosts: answers.flatMap(each => ('why' in each || (isFiltered && each.apps.length === 0) ? [] : each)),
        missing: answers.filter(each => 'why' in each),
        omitted: members.length - asked.length,
      }
    },
  }
}
