import { eraOf, PRE_DEPLOY } from '../../../../protocol/index.ts'
import type { Host, JobCheck, Task, World } from '../types.ts'
import { appOf } from './read.ts'

export function createJobCheck(world: () => World): JobCheck {
  const started: { readonly host: Host; readonly app: string; readonly task: Task; readonly era: number }[] = []
  const found = (text: string): void => void world().watch.violations.push(`J1: ${text}`)
  const manual = new Set<number>()
  const timeOf = ({ id, due }: Task['run']): string => (manual.has(id) ? `request ${id}` : `${due}`)
  return {
    requested: id => void manual.add(id),
    started(host, { name: app }, task) {
      const { now, watch, plans, recovery } = world()
      const { job, due } = task.run
      const earlier = started.filter(each => each.app === app && each.task.run.job === job)
      if (earlier.some(each => timeOf(each.task.run) === timeOf(task.run)))
        found(`${job} of ${app} started twice for ${timeOf(task.run)}`)
      // Only whole seconds are scheduled.
      const used = appOf(watch.newest(), app)?.jobs?.find(({ name }) => name === job)?.used ?? []
      if (job !== PRE_DEPLOY && used.flat().some(time => time % 1_000 !== 0))
        found(`a manual run of ${job} of ${app} has used up scheduled times`)
      const isAsked = [...plans.values()].some(({ body }) => body.generation === due && body.preDeploy === true)
      if (job === PRE_DEPLOY && !isAsked) found(`a pre-deploy command started for generation ${due}, which has none`)
      // Runs may overlap after a write-off or recovery, because either can declare a host gone while it still runs a
      // job. Pre-deploy commands may overlap too, because a deploy does not wait for a lost host.
      const era = eraOf(host.first.epoch)
      const isRunning = (other: (typeof started)[number]): boolean =>
        other.task.endsAt > now && !other.host.gone && !watch.newest().fenced.includes(other.host.node)
      if (job !== PRE_DEPLOY && earlier.some(other => isRunning(other) && (!recovery || other.era === era)))
        found(`${job} of ${app} overlaps itself`)
      started.push({ host, app, task, era })
    },
    flips({ name: app, intent }) {
      if (intent?.act !== 'replace' || intent.kind !== 'replace') return
      const { body } = world().plan(intent.plan)!
      const hasPassed = started.some(
        ({ app: of, task: { run, result, endsAt } }) =>
          of === app &&
          run.job === PRE_DEPLOY &&
          run.due === body.generation &&
          result.code === 0 &&
          endsAt <= world().now,
      )
      // Exempt completed plans: a plan skips its pre-deploy command if all its hosts already ran the image.
      if (body.preDeploy === true && !hasPassed && !world().checks.targets.wasDonePerApp(body))
        found(`a host took generation ${body.generation} before its pre-deploy command had succeeded`)
    },
    unsettled() {
      const { schedule, watch } = world()
      for (const { name } of schedule.apps) {
        const open = appOf(watch.newest(), name)?.jobs?.find(({ runs }) => runs.at(-1)?.end === null)
        if (open !== undefined) return `J1: a run of ${open.name} of ${name} never ends, so the job cannot run again`
      }
      return undefined
    },
  }
}
