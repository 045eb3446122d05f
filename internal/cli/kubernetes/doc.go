// Package kubernetes implements the steps of the Helm chart that run inside pods. The chart's templates cannot do these steps, because the
// output of a template must be the same at each rendering and for each pod.
//
// [CreateSecrets] runs in a job before the brokers start, and generates passwords and a certificate authority. [Pod.Prepare] runs in an
// init container, and writes a broker's rack, outside address and certificate to files. [Change.Before] and [Change.After] run in jobs
// before and after each installation, upgrade or rollback. A [Volume] is restored or recovered in an init container. The broker itself
// never talks to Kubernetes, and has neither a Kubernetes token nor the key of the certificate authority.
package kubernetes
