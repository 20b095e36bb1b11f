package shim;

import static shim.Facade.UNKNOWN;

import java.io.IOException;
import java.net.Socket;
import java.util.List;
import java.util.Optional;
import java.util.function.Supplier;
import kafka.coordinator.transaction.TransactionCoordinator;
import kafka.coordinator.transaction.TransactionStateManager;
import org.apache.kafka.common.message.DescribeTransactionsRequestData;
import org.apache.kafka.common.message.DescribeTransactionsResponseData.TransactionState;
import org.apache.kafka.common.message.InitProducerIdRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.DescribeTransactionsRequest;
import org.apache.kafka.common.requests.DescribeTransactionsResponse;
import org.apache.kafka.common.requests.InitProducerIdRequest;
import org.apache.kafka.common.requests.InitProducerIdResponse;
import org.apache.kafka.coordinator.transaction.TransactionMetadata;

/** Imitates a transactional id at its coordinator, for the test in which the producer epoch overflows. */
record Transactions(Broker broker, String id) implements Facade.Handler {
    static TransactionCoordinator coordinator(Broker broker) throws ReflectiveOperationException {
        return Facade.of(TransactionCoordinator.class, "transactionManager",
            Facade.of(TransactionStateManager.class, (method, args) -> method.equals("getTransactionMetadata")
                ? Optional.of(Facade.of(TransactionMetadata.class, new Transactions(broker, (String) args[0])))
                : UNKNOWN));
    }

    @Override
    public Object call(String method, Object[] args) throws IOException {
        return switch (method) {
            case "inLock" -> ((Supplier<?>) args[0]).get();
            case "producerEpoch" -> describe().producerEpoch();
            case "setProducerEpoch" -> raiseEpoch((short) args[0]);
            default -> UNKNOWN;
        };
    }

    private TransactionState describe() throws IOException {
        var request = new DescribeTransactionsRequest.Builder(
            new DescribeTransactionsRequestData().setTransactionalIds(List.of(id)));
        TransactionState state = broker.ask(request.build(), DescribeTransactionsResponse.class)
            .data().transactionStates().get(0);
        Errors.forCode(state.errorCode()).maybeThrow();
        return state;
    }

    /** Each InitProducerId raises the epoch by one. */
    private Object raiseEpoch(short wanted) throws IOException {
        var data = new InitProducerIdRequestData()
            .setTransactionalId(id).setTransactionTimeoutMs(describe().transactionTimeoutMs());
        InitProducerIdRequest request = new InitProducerIdRequest.Builder(data).build();
        try (Socket socket = Wire.login(broker.listeners.ownPort(), Wire.USER)) {
            for (int epoch = -1; epoch < wanted; ) {
                var response = (InitProducerIdResponse) Wire.exchange(socket, request);
                if (response.error() != Errors.CONCURRENT_TRANSACTIONS) {
                    response.error().maybeThrow();
                    epoch = response.data().producerEpoch();
                }
            }
        }
        return null;
    }
}
