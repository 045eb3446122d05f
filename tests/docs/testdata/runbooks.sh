# The applications under which the runbooks of the security guide run. Each record passes through all of them:
# librdkafka, Kafka Streams, Java's consumer and producer, a sink and an exactly-once source of Kafka Connect, and librdkafka.

# The machines share this one's addresses, so each listener gets the address of its machine.
sudo_on_running_machines() {
	cat > "$(command -v sudo)" <<'END'
#!/bin/bash -e
case $1 in
install) exec install -m 600 "${@: -2}" ;;
tee) sed "s#/etc/[b]arnabas#etc#; s#://:#://${PWD##*/}:#g" | "$@" ;;
*) exec "$@" ;;
esac
END
}

# settings USER [PASSWORD] prints the settings of a Java client.
settings() {
	echo "bootstrap.servers=$BARNABAS_BOOTSTRAP"
	if [ $# = 1 ]; then return; fi
	printf '%s\n' security.protocol=SASL_SSL ssl.truststore.type=PEM ssl.truststore.location=applications-ca.pem sasl.mechanism=SCRAM-SHA-512 \
		"sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=\"$1\" password=\"$2\";"
}

# start_applications logs in if the passwords exist.
start_applications() {
	settings shop > shop.properties
	if [ -n "${SHOP:-}" ]; then
		cp cluster/certs/ca.pem applications-ca.pem
		printf '%s\n' security.protocol=SASL_SSL ssl.ca.location=applications-ca.pem sasl.mechanism=SCRAM-SHA-512 sasl.username=shop \
			"sasl.password=$SHOP" >> shop.properties
	fi
	settings shipping ${SHIPPING:-} > shipping.properties
	settings billing ${BILLING:-} > billing.properties
	for prefix in "" producer. consumer. admin.; do settings connect ${CONNECT:-} | sed "s/^/$prefix/"; done > connect.properties
	printf '%s\n' group.id=workers config.storage.topic=connect-configs offset.storage.topic=connect-offsets status.storage.topic=connect-status \
		{key,value}.converter=org.apache.kafka.connect.storage.StringConverter exactly.once.source.support=enabled \
		listeners=http://kafka-9:8083 plugin.discovery=service_load >> connect.properties
	# A worker that reaches no coordinator for three seconds, as in any restart on a busy machine, stops its tasks. By default they
	# then wait five minutes for a worker.
	echo scheduled.rebalance.max.delay.ms=5000 >> connect.properties
	launch connect java $JVM -cp "$CONNECT_CLASSES" org.apache.kafka.connect.cli.ConnectDistributed connect.properties
	launch java java $JVM -cp "$STREAMS_CLASSES" ShippingAndBilling
	launch shop python3 "$TESTDATA/shop.py" shop.properties
}

stop_applications() {
	for name in shop java connect; do kill -0 "$(cat $name.pid)"; done
	for name in shop java connect; do halt $name; cat $name.log >> "$RESULTS/$name"; done
}

create_connectors() {
	put_connector() { eventually curl -fsS --noproxy '*' -X PUT -H 'Content-Type: application/json' "http://kafka-9:8083/connectors/$1/config" -d "$2"; }
	touch archive.txt
	put_connector archive '{"connector.class": "FileStreamSink", "topics": "billed", "file": "archive.txt"}'
	put_connector lines '{"connector.class": "FileStreamSource", "topic": "archived", "file": "archive.txt"}'
}

# has_arrived TIME tests whether all records until a time, and a later one, have passed through all applications.
has_arrived() {
	cat "$RESULTS/shop" shop.log | awk -v time="$1" '$1 == "sent" && $2 <= time { sent[$2] } $1 == "got" { got[$2]; later += $2 > time }
		END { for (record in sent) if (!(record in got)) exit 1; exit !later }'
}

# step NAME waits for the records of the step before, and notes when the next one begins.
step() {
	eventually has_arrived "$(date +%s%3N)"
	echo "$(date +%s%3N) $1" | tee -a "$RESULTS/steps"
}

restart_applications() {
	step unmeasured
	stop_applications
	start_applications
	step unmeasured # the first records have waited for the start
	step "$1"
}
