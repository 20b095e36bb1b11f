package shim;

import static shim.Facade.UNKNOWN;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.CreateAclsRequestData;
import org.apache.kafka.common.message.DeleteAclsRequestData;
import org.apache.kafka.common.message.DescribeUserScramCredentialsRequestData;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.CreateAclsRequest;
import org.apache.kafka.common.requests.CreateAclsResponse;
import org.apache.kafka.common.requests.DeleteAclsRequest;
import org.apache.kafka.common.requests.DeleteAclsResponse;
import org.apache.kafka.common.requests.DescribeAclsRequest;
import org.apache.kafka.common.requests.DescribeAclsResponse;
import org.apache.kafka.common.requests.DescribeDelegationTokenRequest;
import org.apache.kafka.common.requests.DescribeDelegationTokenResponse;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsRequest;
import org.apache.kafka.common.requests.DescribeUserScramCredentialsResponse;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.scram.internals.ScramMechanism;
import org.apache.kafka.common.security.token.delegation.DelegationToken;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** Imitates a server's authorizer, and its caches of SCRAM credentials and delegation tokens, with admin requests. */
final class Security {
    /** The requests go to the broker that via returns. */
    @SuppressWarnings("unchecked")
    static Option<?> authorizer(Server server, Supplier<Broker> via) throws ReflectiveOperationException {
        if (!server.hasAuthorizer()) {
            return Option.empty();
        }
        Authorizer authorizer = Facade.of(Authorizer.class, (method, args) -> switch (method) {
            case "acls" -> acls(via.get(), (AclBindingFilter) args[0]);
            case "createAcls" -> createAcls(via.get(), (List<AclBinding>) args[1]);
            case "deleteAcls" -> deleteAcls(via.get(), (List<AclBindingFilter>) args[1]);
            default -> UNKNOWN;
        });
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer"));
    }

    private static List<AclBinding> acls(Broker broker, AclBindingFilter filter) throws IOException {
        var response = broker.ask(new DescribeAclsRequest.Builder(filter).build(), DescribeAclsResponse.class);
        response.error().error().maybeThrow();
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    private static List<?> createAcls(Broker broker, List<AclBinding> acls) throws IOException {
        var data = new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        return broker.ask(new CreateAclsRequest.Builder(data).build(), CreateAclsResponse.class).results().stream()
            .map(result -> result.errorCode() == 0 ? AclCreateResult.SUCCESS
                : new AclCreateResult(Errors.forCode(result.errorCode()).exception(result.errorMessage())))
            .map(CompletableFuture::completedFuture).toList();
    }

    private static List<?> deleteAcls(Broker broker, List<AclBindingFilter> filters) throws IOException {
        var data = new DeleteAclsRequestData()
            .setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        return broker.ask(new DeleteAclsRequest.Builder(data).build(), DeleteAclsResponse.class)
            .filterResults().stream()
            .map(result -> result.errorCode() == 0 ? new AclDeleteResult(List.of())
                : new AclDeleteResult(Errors.forCode(result.errorCode()).exception(result.errorMessage())))
            .map(CompletableFuture::completedFuture).toList();
    }

    /** The harness only waits until a user exists, so the credentials have no keys. */
    static CredentialProvider credentials(Broker broker) throws IOException {
        var provider = new CredentialProvider(ScramMechanism.mechanismNames(), null);
        var request =
            new DescribeUserScramCredentialsRequest.Builder(new DescribeUserScramCredentialsRequestData()).build();
        for (var user : broker.ask(request, DescribeUserScramCredentialsResponse.class).data().results()) {
            for (var info : user.credentialInfos()) {
                provider.updateCredential(org.apache.kafka.clients.admin.ScramMechanism.fromType(info.mechanism()),
                    user.user(), new ScramCredential(new byte[0], new byte[0], new byte[0], info.iterations()));
            }
        }
        return provider;
    }

    static DelegationTokenCache tokens(Broker broker) throws Exception {
        var response = broker.ask(new DescribeDelegationTokenRequest.Builder(null).build(),
            DescribeDelegationTokenResponse.class);
        response.error().maybeThrow();
        return Facade.of(DelegationTokenCache.class, "tokens",
            response.tokens().stream().map(DelegationToken::tokenInfo).toList());
    }
}
