// Checks that each of an app's domains leads to one service.
import { type RunSettings, settings } from '../../../protocol/index.ts'
import type { RunProblem } from './start-first.ts'

export function domainProblems(run: Pick<RunSettings, 'domains' | 'services' | 'ingress'>): RunProblem[] {
  const { domains = [], services, ingress } = run
  const texts = domains.map(settings.domainText)
  const problemOf = (domain: settings.Domain, at: number): string | undefined => {
    if (texts.indexOf(texts[at]!) !== at) return `${texts[at]} is listed twice`
    if (domains.find(({ name }) => name === domain.name)!.certificate !== domain.certificate)
      return `${domain.name} has one certificate for all of its paths; give them the same "certificate"`
    const [found, ...more] = settings.servicesFor(domain, services)
    if (more.length > 0) return `the app has several services, so name one: { name: ${texts[at]}, service: ${found} }`
    if (found !== undefined) return undefined
    return domain.service === undefined
      ? 'a domain needs the port that the app listens on; add a line such as "services: { shop: { port: 3000 } }"'
      : `run.services has no TCP service ${domain.service}`
  }
  const problems: RunProblem[] = domains.flatMap((domain, at) => {
    const message = problemOf(domain, at)
    return message === undefined ? [] : { path: ['domains', at], message }
  })
  if (ingress !== undefined && ingress.httpPort === ingress.httpsPort)
    problems.push({ path: ['ingress'], message: 'httpPort and httpsPort must differ' })
  return problems
}
