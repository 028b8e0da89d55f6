// Tells operators about trouble, with no server. A few hosts watch the fleet and announce alerts as user events, every
// member keeps the open ones, and the holders of a notification target take turns to send them there. The decisions are
// in rollout/alerts.

export { type Alerts, type AlertsInit, openAlerts } from './alerts.ts'
export { HostTroubles } from './host-troubles.ts'
