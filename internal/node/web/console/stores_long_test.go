//go:build long

package console_test

import (
	"net"
	"path"
	"reflect"
	"runtime"
	"strconv"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// runTestsOfAllStores runs the tests that need no feature of the embedded store.
func runTestsOfAllStores(t *testing.T) {
	for _, test := range []func(*testing.T){
		TestFormsDoWhatTheirCommandsDo,
		TestSettingsThatDropRecordsNeedAConfirmation,
		TestNamesAndLinksAddNoOptionsToCommands,
		TestTopicsAndRecordsAreMadeAndFound,
		TestPagesOfRecordsLeaveOutNone,
		TestOffsetsMoveAsPreviewed,
		TestPagesEscapeWhatClientsWrite,
		TestPagesShowWhatACLsAllow,
		TestViewingPagesRecordsNoDenials,
		TestOverviewCountsTheTopicsOfTheList,
		TestDeniedUserIsNotAdvisedToAskForAnAllowingACL,
		TestBrokerWithoutARegistryTakesNoSchema,
		TestSchemasAreRegisteredAndCompared,
		TestListsAreSortedOverAllPages,
		TestRecordIsWrittenWithItsSchemas,
		TestHistoryShowsWhatACLsAllowNow,
		TestDenialsShowWhatACLsAllow,
		TestKafkaClientCannotAskTheRecorder,
		TestCertificateThatExpiresSoonIsATrouble,
		TestRecordsByKeyAndLive,
		TestRecordsAreDecodedWithThePersonsSchemas,
		TestALoginBeginsANewSession,
		TestNewPasswordEndsSessions,
		TestChangedPlainUsersAreLoggedOut,
		TestGuessingPasswordsIsSlow,
		TestOtherSitesCannotUseTheConsole,
		TestCookieGoesOverTLSAlone,
		TestCommandsAndFormsMeanWhatWasEntered,
		TestNewestMatchesOfAllPartitionsAreShown,
		TestASearchGoesOnWhereItEnded,
		TestRecordPageSaysWhichHeadersItLeavesOut,
	} {
		t.Run(path.Ext(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name())[1:], test)
	}
}

func TestConsoleOnZooKeeper(t *testing.T) {
	useZooKeeper(t)
	runTestsOfAllStores(t)
}

func TestConsoleUnderApacheControllers(t *testing.T) {
	tools.Need(t, "java", "mvn")
	cache := peers.CacheFor(t)
	useStore(t, func(t testing.TB, options ...string) *brokertest.Broker {
		address := peers.HoldAddress(t)
		_, port, _ := net.SplitHostPort(address)
		number, _ := strconv.Atoi(port)
		controller, err := cache.StartBroker(peers.Apache44, peers.BrokerOptions{Dir: t.TempDir(), Port: number, JVM: peers.ToolJVM,
			Unset: []string{"advertised.listeners"},
			Config: map[string]string{"node.id": "9", "process.roles": "controller", "listeners": "CONTROLLER://" + address,
				"controller.quorum.voters": "9@" + address, "super.users": "User:ANONYMOUS;User:alice",
				"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { controller.Close() })
		return brokertest.Start(t, append(options, "node.id=1", "process.roles=broker", "controller.listener.names=CONTROLLER",
			"controller.quorum.voters=9@"+address, "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT")...)
	})
	runTestsOfAllStores(t)
}
